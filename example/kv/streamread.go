package main

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/connectraft/connect/example/kv/internal/script"
	"github.com/connectraft/connect/server"
)

//lint:file-ignore ST1005 the messages must match Redis

var (
	errBlockTime  = errors.New("timeout is not an integer or out of range")
	errUnbalanced = errors.New("ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.")
	errNoGroupArg = errors.New("ERR Missing GROUP option for XREADGROUP")
	errLastInRead = errors.New("ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this " +
		"consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.")
	errNewWithoutGroup = errors.New("ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.")
	errTooManyStreams  = errors.New("the names of the streams, each with that of the group, have more than 32 MiB, wait for fewer")
	errStreamGone      = errors.New("UNBLOCKED the stream key no longer exists")
	errGroupGone       = errors.New("NOGROUP the consumer group this client was blocked on no longer exists")
)

// retryOption is prepended to the arguments when a blocked command is retried.
const retryOption = "waited"

// retryCountDefault is the default COUNT for a command that has blocked, as in Redis.
const retryCountDefault = 1000

// streamRead holds the state of an XREAD or XREADGROUP command.
type streamRead struct {
	*request
	count   int64
	timeout time.Duration // negative if the command does not block
	isRetry bool

	hasGroup, noAck bool
	group, consumer string

	firstKey int // index of the argument after STREAMS
	sources  []source
	budget   responseBudget
}

// source is one of the streams that a command reads.
type source struct {
	key   string
	after streamID // highestID selects the entries not yet delivered to the group
	*stream
}

// blockingRead declares a read that blocks until data is available.
func blockingRead(usage string, run func(*request) (any, error)) command {
	c := blockingWrite(usage, run)
	c.isRead = true
	return c
}

// readStreams implements XREAD and XREADGROUP. An oversized response is truncated, as if COUNT were smaller.
func readStreams(r *request) (any, error) {
	x := streamRead{request: r, timeout: -1, budget: newWriteBudget()}
	if err := x.parseOptions(); err != nil {
		return nil, err
	}
	streams := (r.Len() - x.firstKey) / 2
	for i := x.firstKey; i < x.firstKey+streams; i++ {
		from, err := x.source(r.Arg(i), r.Arg(i+streams))
		if err != nil {
			return nil, err
		}
		x.sources = append(x.sources, from)
	}
	var found server.PairedMap
	for _, from := range x.sources {
		if entries, ok := x.take(from); ok && (len(entries) > 0 || !x.budget.exhausted) {
			r.countWork(len(entries) * elementSteps)
			found = append(found, from.key, entries)
		}
	}
	switch {
	case found != nil:
		return found, nil
	case x.timeout < 0:
		return server.NullArray, nil
	}
	return nil, x.wait()
}

func (x *streamRead) parseOptions() (err error) {
	takesGroup := x.Name() == "xreadgroup"
	for i := 0; x.firstKey == 0 && err == nil; i++ {
		if i == x.Len() {
			return errSyntax
		}
		switch name, left := keyword(x.Arg(i)), x.Len()-i-1; {
		case name == "block" && left > 0:
			if x.inScript {
				return fmt.Errorf("%s command is not allowed with BLOCK option from scripts", x.Name())
			}
			i++
			x.timeout, err = parseBlockTime(x.Arg(i))
		case name == "count" && left > 0:
			i++
			x.count, err = parseAtLeast(x.Arg(i), 0, nil)
		case name == "streams" && left%2 == 1:
			err = errUnbalanced
		case name == "streams" && left > 0:
			x.firstKey = i + 1
		case !takesGroup && (name == "noack" || name == "group" && left > 1):
			err = fmt.Errorf("ERR The %s option is only supported by XREADGROUP. You called XREAD instead.", strings.ToUpper(name))
		case name == "group" && left > 1:
			x.hasGroup, x.group, x.consumer = true, x.Arg(i+1), x.Arg(i+2)
			i, err = i+2, checkName(x.consumer)
		case name == "noack":
			x.noAck = true
		case name == retryOption && i == 0:
			x.isRetry = true
		default:
			err = errSyntax
		}
	}
	if err == nil && takesGroup && !x.hasGroup {
		return errNoGroupArg
	}
	if x.count == 0 {
		if x.count = math.MaxInt64; x.isRetry {
			x.count = retryCountDefault
		}
	}
	return err
}

func parseBlockTime(text string) (time.Duration, error) {
	switch millis, ok := parseInteger(text); {
	case !ok:
		return 0, errBlockTime
	case millis < 0:
		return 0, errNegativeTimeout
	case millis > int64(math.MaxInt64/time.Millisecond): // 292 years
		return 0, nil
	default:
		return time.Duration(millis) * time.Millisecond, nil
	}
}

// source looks up a stream and parses the ID to read after.
func (x *streamRead) source(key, id string) (from source, err error) {
	from.key = key
	if from.stream, err = x.open(key); err != nil {
		return from, err
	}
	switch {
	case id == "$" && x.hasGroup:
		err = errLastInRead
	case id == "$":
		from.after = from.lastID
	case id == ">" && x.hasGroup:
		from.after = highestID
	case id == ">":
		err = errNewWithoutGroup
	default:
		from.after, err = parseID(id, 0)
	}
	return from, err
}

// open returns the stream at key. For XREADGROUP, it opens the stream for writing and checks that the group exists.
func (x *streamRead) open(key string) (*stream, error) {
	if !x.hasGroup {
		s, err := find[*stream](x.request, key)
		if err != nil && x.isRetry { // the key may become a stream again
			return new(stream), nil
		}
		return s, err
	}
	s, g, err := x.groupForWrite(key, x.group)
	switch {
	case g != nil, err != nil && !x.isRetry:
		return s, err
	case !x.isRetry:
		return nil, script.JoinedError("NOGROUP No such key '", key, "' or consumer group '", x.group, "' in XREADGROUP with GROUP option")
	case err != nil || !s.exists:
		return nil, errStreamGone
	}
	return nil, errGroupGone
}

// take reads the entries of one stream. ok is false if the stream is omitted from the response.
func (x *streamRead) take(from source) (entries []any, ok bool) {
	if x.budget.exhausted {
		return nil, false
	}
	if !x.hasGroup {
		entries = from.list(after(from.after), false, x.count, &x.budget)
		return entries, len(entries) > 0
	}
	g, _ := from.groups.GetMut(x.group)
	if from.after == highestID && !from.hasAfter(g.lastID) {
		return nil, false
	}
	g.touch(x.consumer, x.now)
	if from.after == highestID {
		return x.deliver(from.stream, g), true
	}
	return x.redeliver(from, g), true
}

// deliver assigns the group's undelivered entries to the consumer and returns them.
func (x *streamRead) deliver(s *stream, g *consumerGroup) (entries []any) {
	s.each(after(g.lastID), false, func(e entry) bool {
		if !x.budget.takeEntry(e) {
			return false
		}
		if s.advance(g, e.id); !x.noAck {
			g.assign(delivery{e.id, x.consumer, x.now, 1})
		}
		entries = append(entries, e.response())
		return int64(len(entries)) < x.count
	})
	return entries
}

// redeliver returns the consumer's unacknowledged entries and updates their delivery time and count.
func (x *streamRead) redeliver(from source, g *consumerGroup) []any {
	entries := []any{}
	var repeated []delivery
	g.eachOf(x.consumer, after(from.after), func(d delivery) bool {
		e, exists := from.get(d.id)
		if e.id = d.id; !x.budget.takeEntry(e) {
			return false
		}
		if exists {
			repeated = append(repeated, delivery{d.id, d.consumer, x.now, d.count + 1})
		}
		entries = append(entries, e.response())
		return int64(len(entries)) < x.count
	})
	for _, d := range repeated {
		g.assign(d)
	}
	return entries
}

// wait returns the error that blocks the command. Retries have $ replaced by the current last ID, so they see every entry added
// since the first attempt.
func (x *streamRead) wait() error {
	args := slices.Collect(x.Args())
	keys := make([]string, len(x.sources))
	for i, from := range x.sources {
		if keys[i] = from.key; x.hasGroup {
			keys[i] = groupKey(from.key, x.group)
		} else {
			args[x.firstKey+len(keys)+i] = from.after.String()
		}
		if !x.budget.take(0, len(keys[i])) { // the keys are sent in this attempt's response
			return errTooManyStreams
		}
	}
	err := server.WouldBlock(x.timeout, server.NullArray, keys...)
	if x.isRetry {
		return err
	}
	return server.RetryWith(err, slices.Insert(args, 0, retryOption)...)
}

// groupKeyPrefix marks the synthetic keys on which XREADGROUP blocks. The stream's own key is unsuitable: its version does not
// change when the group is destroyed, and every XADD would make all consumers retry, at one log entry each.
const groupKeyPrefix = "\x00group "

func groupKey(key, group string) string {
	return groupKeyPrefix + strconv.Itoa(len(key)) + " " + key + group
}

// groupVersion returns 1 if name is a groupKey whose consumers should be unblocked, and 0 otherwise. An ordinary key may have the
// same name, so the result is added to that key's version.
func (d *database) groupVersion(name string) uint64 {
	name, isGroup := strings.CutPrefix(name, groupKeyPrefix)
	if !isGroup {
		return 0
	}
	length, name, _ := strings.Cut(name, " ")
	n, err := strconv.ParseUint(length, 10, 64)
	if err != nil || n > uint64(len(name)) {
		return 0
	}
	h, _ := d.collections.Get(name[:n])
	s, ok := h.collection.(*stream)
	if !ok {
		return 1
	}
	g, ok := s.groups.Get(name[n:])
	return uint64(boolToInt(!ok || s.hasAfter(g.lastID)))
}
