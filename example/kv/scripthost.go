package main

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/connectraft/connect/example/kv/internal/script"
	"github.com/connectraft/connect/server"
)

// host runs the commands of one script.
type host struct {
	request    // of the script, with the database that the script has selected
	isReadOnly bool
	untracked  []string         // the keys that the script has declared, until its first read
	before     *checkpoint      // nil until the first write
	messages   []server.Command // held until the script can no longer be undone
}

// hosting runs a script or a function with these flags and keys. One that is ended at a bound changes nothing.
func (r *request) hosting(flags script.Flags, keys []string, isReadOnly bool, run func(script.Host) (any, error)) (any, error) {
	if isReadOnly && flags&(script.Declared|script.NoWrites) == script.Declared {
		return nil, errMayWrite
	}
	h := &host{request: *r, untracked: keys, isReadOnly: isReadOnly || flags&script.NoWrites != 0}
	generator, drawn := r.generator, r.drawn // reads draw numbers too
	before := r.entry.budget.Total()
	r.entry.stored = 0
	answer, err := run(h)
	scriptAllocations.record(r.Command, r.entry.stored)
	r.countAllocation(int(r.entry.stored))
	r.countWork(int(r.entry.budget.Total() - before))
	if errors.Is(err, script.ErrEnded) {
		if r.generator, r.drawn = generator, drawn; h.before != nil {
			r.rollBack(h.before)
		}
		return nil, fmt.Errorf("%w; it has changed nothing", err)
	}
	h.scriptArgs = nil
	for _, h.Command = range h.messages {
		_, _ = h.commands[h.Name()].run(&h.request) // cannot fail
	}
	return answer, err
}

// notInScripts has the commands that Redis knows and denies to scripts.
var notInScripts = strings.Fields(`acl auth blmove blpop brpop brpoplpush bzpopmax bzpopmin client cluster config debug discard eval
	eval_ro evalsha evalsha_ro exec fcall fcall_ro function hello monitor multi psubscribe punsubscribe quit reset script shutdown
	ssubscribe subscribe sunsubscribe unsubscribe unwatch wait watch`)

// onlyInScripts has commands that the server answers for a client, or that do something else in a script.
var onlyInScripts = []command{
	read("echo message", func(r *request) (any, error) { return r.Arg(0), nil }),
	write("pfcount key...", countAndCache),
	read("ping [message]", func(r *request) (any, error) {
		switch r.Len() {
		case 0:
			return server.Simple("PONG"), nil
		case 1:
			return r.Arg(0), nil
		}
		return nil, errArity("ping")
	}),
	read("select index", func(r *request) (any, error) {
		if r.Arg(0) != strconv.Itoa(r.selected) { // which is also right before the databases are parted
			number, err := r.databaseOf(r.Arg(0), errNotInteger)
			if err != nil {
				return nil, err
			}
			r.choose(number)
		}
		return server.Simple("OK"), nil
	}),
}

// find returns the command that some words call, or why a script cannot call it. Its results must be the same in all releases: see
// TestCommandsOfScriptsStay.
func (h *host) find(words []string) (*command, server.Command, error) {
	name := keyword(words[0])
	c, call, err := h.commands.resolve(words)
	if slices.Contains(notInScripts, name) && !errors.Is(err, errWordCount) {
		return nil, server.Command{}, script.ErrDenied
	}
	if i := slices.IndexFunc(onlyInScripts, func(c command) bool { return c.name == name }); i >= 0 {
		if c, call, err = &onlyInScripts[i], server.NewCommand(name, words[1:]...), nil; !c.accepts(len(words)) {
			err = errWordCount
		}
	}
	switch {
	case errors.Is(err, errWordCount):
		err = script.ErrArity
	case err != nil:
		err = script.ErrUnknown
	case h.isReadOnly && changes(c):
		err = script.ErrReadOnly
	}
	return c, call, err
}

// changes reports whether a command may change something. TIME is a write only to get the replicated time.
func changes(c *command) bool { return !c.isRead && c.name != "time" }

func (h *host) Check(words []string) error {
	_, _, err := h.find(words)
	return err
}

func (h *host) Run(words []string, meter script.Meter) (any, error) {
	c, call, err := h.find(words)
	if err != nil {
		return nil, err
	}
	h.request = request{Command: call, store: h.store, database: h.database, selected: h.selected, now: h.now, meter: meter, inScript: true}
	h.scriptArgs = words[len(words)-call.Len():]
	h.trackRead(c)
	if c.name == "publish" || c.name == "spublish" {
		h.spend(writeSteps, h.wordBytes()+3*storedWordBytes)
		h.messages = append(h.messages, call)
		return 0, nil
	}
	if changes(c) {
		if h.before == nil {
			h.before = h.checkpoint()
		}
		h.before.save(&h.request, c)
	}
	answer, err := h.runPriced(c)
	if final, ok := server.TimeoutResponse(err); ok {
		if err, ok := final.(error); ok {
			return nil, err
		}
		return final, nil
	}
	return answer, err
}

// trackRead lets a caching client hear of the keys that its script reads. Redis 7.0 tracks the declared keys instead, so do both.
func (h *host) trackRead(c *command) {
	if h.isScriptRead = c.isRead || c.name == "pfcount"; !h.isScriptRead || !strings.Contains(c.syntax, "key") {
		return
	}
	for _, key := range h.untracked {
		h.tracking.Read(key)
	}
	h.untracked = nil
}

func (h *host) Generator() *script.Generator { return &h.generator }
