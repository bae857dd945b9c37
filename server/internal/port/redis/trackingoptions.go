package redis

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/server/internal/commands"
)

// trackingOptions are the options of CLIENT TRACKING ON, without the prefixes.
type trackingOptions struct {
	redirect    int64 // ID of the client that receives invalidations, or 0 for this one
	isBroadcast bool
	isOptIn     bool
	isOptOut    bool
	isNoLoop    bool
}

// prefixesMax bounds the prefixes of a connection. Each new one is compared with all others.
const prefixesMax = 10_000

// Each node has its own range of client IDs, so a REDIRECT to another node's client is rejected instead of reaching an unrelated
// client. IDs stay below 2^53 for JavaScript.
const idsPerNode, idNodes = 1_000_000_000_000, 9000

// redisError is a RESP error with the exact text used by Redis.
type redisError string

func (e redisError) Error() string { return string(e) }

const errSyntax = redisError("ERR syntax error")

// handleTracking implements the tracking subcommands of CLIENT. ok is false for other subcommands.
func (l *listener) handleTracking(dst []byte, name string, args [][]byte) (_ []byte, ok bool) {
	var err error
	switch {
	case name == "tracking" && len(args) > 0:
		err = l.setTracking(args)
	case name == "caching" && len(args) == 1:
		err = l.setCaching(args[0])
	case name == "getredir" && len(args) == 0:
		return resp.AppendInt(dst, l.redirect()), true
	case name == "trackinginfo" && len(args) == 0:
		return l.appendTrackingInfo(dst), true
	case name == "id":
		l.listen() // another connection may be about to redirect to this one
		fallthrough
	default:
		return dst, false
	}
	if err != nil {
		return resp.AppendError(dst, err.Error()), true
	}
	if t := l.tracking; t != nil && len(dst) > 0 {
		// dst holds the start of an EXEC reply. The transaction's reads have already run, possibly untracked.
		l.client.caching = notCaching
		t.tracker.Flush()
	}
	return resp.AppendOK(dst), true
}

// setTracking implements CLIENT TRACKING. The error is in RESP form.
func (l *listener) setTracking(args [][]byte) error {
	options, prefixes, err := l.parseTracking(args[1:])
	switch {
	case err != nil:
		return err
	case is(args[0], "on"):
		return l.startTracking(options, prefixes)
	case !is(args[0], "off"):
		return errSyntax
	}
	l.stopTracking()
	return nil
}

func (l *listener) parseTracking(args [][]byte) (o trackingOptions, prefixes []string, err error) {
	for i := 0; i < len(args) && err == nil; i++ {
		switch hasValue := i+1 < len(args); {
		case is(args[i], "redirect") && hasValue:
			i++
			o.redirect, err = l.parseRedirect(o.redirect, args[i])
		case is(args[i], "prefix") && hasValue:
			i++
			prefixes = append(prefixes, string(args[i]))
		case is(args[i], "bcast"):
			o.isBroadcast = true
		case is(args[i], "optin"):
			o.isOptIn = true
		case is(args[i], "optout"):
			o.isOptOut = true
		case is(args[i], "noloop"):
			o.isNoLoop = true
		default:
			err = errSyntax
		}
	}
	return o, prefixes, err
}

func (l *listener) parseRedirect(before int64, arg []byte) (int64, error) {
	id, err := strconv.ParseInt(string(arg), 10, 64)
	switch {
	case before != 0:
		return 0, redisError("ERR A client can only redirect to a single other client")
	case err != nil:
		return 0, errNotInteger
	case id != l.client.id && !l.mayRedirectTo(id):
		return 0, redisError("ERR The client ID you want redirect to does not exist")
	}
	return id, nil
}

// mayRedirectTo reports whether this client may redirect invalidations to another connection. Without the user check, any client
// could flush another user's cache, or disconnect that user by overflowing the mailbox.
func (l *listener) mayRedirectTo(id int64) bool {
	target := l.clients.find(id)
	return target != nil && l.mayAccess(new(target.read())) && l.pubsub.HasMailbox(id)
}

// check rejects options that conflict with each other or with the current mode.
func (o trackingOptions) check(old *tracking, hasPrefixes bool) error {
	const turnOff = " before disabling tracking for this client, and then re-enabling it with a different mode."
	switch {
	case hasPrefixes && !o.isBroadcast:
		return redisError("ERR PREFIX option requires BCAST mode to be enabled")
	case old != nil && old.isBroadcast != o.isBroadcast:
		return redisError("ERR You can't switch BCAST mode on/off" + turnOff)
	case o.isBroadcast && (o.isOptIn || o.isOptOut):
		return redisError("ERR OPTIN and OPTOUT are not compatible with BCAST")
	case o.isOptIn && o.isOptOut:
		return redisError("ERR You can't specify both OPTIN mode and OPTOUT mode")
	case old != nil && (o.isOptIn && old.isOptOut || o.isOptOut && old.isOptIn):
		return redisError("ERR You can't switch OPTIN/OPTOUT mode" + turnOff)
	}
	return nil
}

func (l *listener) startTracking(o trackingOptions, prefixes []string) error {
	old := l.tracking
	if err := o.check(old, len(prefixes) > 0); err != nil {
		return err
	}
	l.listen()
	if old == nil {
		l.tracking = &tracking{tracker: l.mailbox.NewTracker()}
	}
	if o.isBroadcast {
		if err := l.addPrefixes(prefixes); err != nil {
			if old == nil {
				l.stopTracking()
			}
			return err
		}
	}
	if !o.isOptIn && !o.isOptOut {
		l.client.caching = notCaching
	}
	l.tracking.trackingOptions, l.tracking.isBroken = o, false
	return nil
}

func (l *listener) addPrefixes(prefixes []string) error {
	tracker := l.tracking.tracker
	old := tracker.Prefixes()
	if err := checkPrefixes(old, prefixes); err != nil {
		return err
	}
	if len(prefixes) == 0 && !slices.Contains(old, "") {
		prefixes = []string{""}
	}
	err := l.startProbe(l.client.group)
	if err == nil {
		err = tracker.AddPrefixes(prefixes)
	}
	if err != nil {
		return redisError(l.backend.Failure(err, commands.Read).Text)
	}
	return nil
}

// checkPrefixes rejects overlapping prefixes.
func checkPrefixes(old, added []string) error {
	if len(old)+len(added) > prefixesMax {
		return fmt.Errorf("ERR a connection can track at most %d prefixes", prefixesMax)
	}
	const text = "ERR Prefix '%.*s' overlaps with %s prefix '%.*s'. Prefixes for a single client must not overlap."
	for i, prefix := range added {
		overlaps := func(other string) bool { return strings.HasPrefix(prefix, other) || strings.HasPrefix(other, prefix) }
		if j := slices.IndexFunc(old, overlaps); j >= 0 {
			return redisError(fmt.Sprintf(text, commands.EchoBytes, prefix, "an existing", commands.EchoBytes, old[j]))
		}
		if j := slices.IndexFunc(added[i+1:], overlaps); j >= 0 {
			return redisError(fmt.Sprintf(text, commands.EchoBytes, prefix, "another provided", commands.EchoBytes, added[i+1+j]))
		}
	}
	return nil
}

func (l *listener) stopTracking() {
	if t := l.tracking; t != nil {
		t.tracker.Close()
		l.tracking, l.client.caching = nil, notCaching
		l.stopIdleProbes()
	}
}

// setCaching implements CLIENT CACHING, which overrides the OPTIN or OPTOUT default for the next command.
func (l *listener) setCaching(arg []byte) error {
	switch t := l.tracking; {
	case t == nil:
		return redisError("ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled")
	case is(arg, "yes") && !t.isOptIn:
		return redisError(notOptIn)
	case is(arg, "no") && !t.isOptOut:
		return redisError("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
	case !is(arg, "yes") && !is(arg, "no"):
		return errSyntax
	}
	l.client.caching = cachingNext
	return nil
}

func (l *listener) redirect() int64 {
	if t := l.tracking; t != nil {
		return t.redirect
	}
	return -1
}

func (l *listener) appendTrackingInfo(dst []byte) []byte {
	flags, prefixes := []string{"off"}, []string(nil)
	if t := l.tracking; t != nil {
		flags, prefixes = t.flags(l.client.caching == cachingNext), t.tracker.Prefixes()
	}
	v := l.client.version
	dst = commands.AppendTree(resp.AppendBulk(v.AppendMap(dst, 3), "flags"), v, jsonform.Set(flags))
	dst = resp.AppendInt(resp.AppendBulk(dst, "redirect"), l.redirect())
	return appendBulks(resp.AppendBulk(dst, "prefixes"), prefixes)
}

func (t *tracking) flags(isMarked bool) (names []string) {
	for _, flag := range [...]struct {
		name  string
		isSet bool
	}{
		{"on", true}, {"bcast", t.isBroadcast}, {"optin", t.isOptIn}, {"caching-yes", t.isOptIn && isMarked}, {"optout", t.isOptOut},
		{"caching-no", t.isOptOut && isMarked}, {"noloop", t.isNoLoop}, {"broken_redirect", t.isBroken},
	} {
		if flag.isSet {
			names = append(names, flag.name)
		}
	}
	return names
}
