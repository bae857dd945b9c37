package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/connectraft/connect/example/kv/internal/script"
	"github.com/connectraft/connect/server"
)

//lint:file-ignore ST1005 the messages must match Redis

var (
	errGroupExists   = errors.New("BUSYGROUP Consumer Group name already exists")
	errEntriesRead   = errors.New("value for ENTRIESREAD must be positive or -1")
	errLongName      = errors.New("the name of a consumer or its group has more than 1024 bytes, choose a shorter one")
	errGroupNeedsKey = errors.New("ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the " +
		"MKSTREAM option to create an empty stream automatically.")
)

// nameBytesMax limits group and consumer names, because one command may compare them millions of times.
const nameBytesMax = 1024

func checkName(name string) error {
	if len(name) > nameBytesMax {
		return errLongName
	}
	return nil
}

func errNoGroup(key, group string) error {
	return script.JoinedError("NOGROUP No such consumer group '", group, "' for key name '", key, "'")
}

func errNoKeyOrGroup(key, group string) error {
	return script.JoinedError("NOGROUP No such key '", key, "' or consumer group '", group, "'")
}

// errSubcommandSyntax returns the error for an unsupported subcommand option.
func (r *request) errSubcommandSyntax() error {
	command, subcommand, _ := strings.Cut(r.Name(), " ")
	return fmt.Errorf("unknown subcommand or wrong number of arguments for '%s'. Try %s HELP.", subcommand, strings.ToUpper(command))
}

// listSubcommands implements the HELP subcommands. It returns one usage line per subcommand.
func listSubcommands(r *request) (any, error) {
	var lines []any
	for _, name := range slices.Sorted(maps.Keys(r.commands)) {
		if strings.HasPrefix(name, strings.TrimSuffix(r.Name(), "help")) {
			lines = append(lines, server.Simple(strings.TrimSpace(strings.ToUpper(name)+" "+r.commands[name].syntax)))
		}
	}
	return lines, nil
}

var streamGroupCommands = []command{
	write("xgroup|create key group id|$ [MKSTREAM] [ENTRIESREAD count]", createGroup),
	write("xgroup|setid key group id|$ [ENTRIESREAD count]", setGroupID),
	write("xgroup|destroy key group", destroyGroup),
	write("xgroup|createconsumer key group consumer", createConsumer),
	write("xgroup|delconsumer key group consumer", removeConsumer),
	read("xgroup|help", listSubcommands),
	write("xack key group id...", acknowledge),
	write("xclaim key group consumer min-idle-time id... [IDLE milliseconds] [TIME milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] "+
		"[LASTID id]", claimEntries),
	write("xautoclaim key group consumer min-idle-time start [COUNT count] [JUSTID]", claimIdleEntries),
	read("xpending key group [[IDLE min-idle-time] start end count [consumer]]", pendingEntries),
	read("xinfo|stream key [FULL [COUNT count]]", describeStream),
	read("xinfo|groups key", describeGroups),
	read("xinfo|consumers key group", describeConsumers),
	read("xinfo|help", listSubcommands),
}

// groupForWrite returns a stream and one of its groups for writing. The group is nil if it does not exist.
func (r *request) groupForWrite(key, name string) (*stream, *consumerGroup, error) {
	s, err := findForWrite[*stream](r, key)
	if err != nil {
		return nil, nil, err
	}
	r.clock.observe() // keeps idleClock current
	g, _ := s.groups.GetMut(name)
	return s, g, nil
}

// requireGroup is like groupForWrite but returns XGROUP's errors if the stream or group does not exist.
func (r *request) requireGroup() (*stream, *consumerGroup, error) {
	s, g, err := r.groupForWrite(r.Arg(0), r.Arg(1))
	switch {
	case err != nil:
	case !s.exists:
		err = errGroupNeedsKey
	case g == nil:
		err = errNoGroup(r.Arg(0), r.Arg(1))
	}
	return s, g, err
}

// groupOptions parses the options of XGROUP CREATE or XGROUP SETID.
func (r *request) groupOptions(isCreate bool) (read int64, mayCreate bool, err error) {
	read = unknownCount
	for i := 3; i < r.Len() && err == nil; i++ {
		switch {
		case isCreate && strings.EqualFold(r.Arg(i), "mkstream"):
			mayCreate = true
		case r.optionWithValue(i) == "entriesread":
			i++
			read, err = parseAtLeast(r.Arg(i), unknownCount, errEntriesRead)
		default:
			err = r.errSubcommandSyntax()
		}
	}
	return read, mayCreate, err
}

func createGroup(r *request) (any, error) {
	read, mayCreate, err := r.groupOptions(true)
	if err = cmp.Or(err, checkName(r.Arg(1))); err != nil {
		return nil, err
	}
	s, g, err := r.groupForWrite(r.Arg(0), r.Arg(1))
	if err != nil {
		return nil, err
	}
	if !s.exists && !mayCreate {
		return nil, errGroupNeedsKey
	}
	id := s.lastID
	if r.Arg(2) != "$" {
		if id, err = parseID(r.Arg(2), 0); err != nil {
			return nil, err
		}
	}
	if g != nil {
		return nil, errGroupExists
	}
	s.groups.Set(r.Arg(1), newConsumerGroup(id, read))
	if !s.exists {
		s.exists = true
		r.save(r.Arg(0), s)
	}
	return okResponse, nil
}

func setGroupID(r *request) (any, error) {
	read, _, err := r.groupOptions(false)
	if err != nil {
		return nil, err
	}
	s, g, err := r.requireGroup()
	if err != nil {
		return nil, err
	}
	id := s.lastID
	if r.Arg(2) != "$" {
		if id, err = parseBound(r.Arg(2), 0); err != nil {
			return nil, err
		}
	}
	g.lastID, g.read = id, read
	return okResponse, nil
}

func destroyGroup(r *request) (any, error) {
	s, err := findForWrite[*stream](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	if !s.exists {
		return nil, errGroupNeedsKey
	}
	_, existed := s.groups.Delete(r.Arg(1))
	return boolToInt(existed), nil
}

func createConsumer(r *request) (any, error) {
	_, g, err := r.requireGroup()
	if err = cmp.Or(err, checkName(r.Arg(2))); err != nil {
		return nil, err
	}
	_, exists := g.consumers.Get(r.Arg(2))
	if !exists {
		g.touch(r.Arg(2), r.now)
	}
	return boolToInt(!exists), nil
}

// removeConsumer implements XGROUP DELCONSUMER. It returns the number of pending entries dropped.
func removeConsumer(r *request) (any, error) {
	_, g, err := r.requireGroup()
	if err != nil {
		return nil, err
	}
	var ids []streamID
	g.eachOf(r.Arg(2), allIDs, func(d delivery) bool {
		ids = append(ids, d.id)
		return true
	})
	for _, id := range ids {
		g.acknowledge(id)
	}
	g.consumers.Delete(r.Arg(2))
	r.countRemoved(len(ids))
	return len(ids), nil
}

func acknowledge(r *request) (any, error) {
	_, g, err := r.groupForWrite(r.Arg(0), r.Arg(1))
	if g == nil {
		return 0, err
	}
	ids, err := r.parseIDs(2)
	if err != nil {
		return nil, err
	}
	n := 0
	for _, id := range ids {
		n += boolToInt(g.acknowledge(id))
	}
	return n, nil
}
