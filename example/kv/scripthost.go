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

// host implements script.Host for one script execution.
type host struct {
	request    // retains the selected database between the script's commands
	isReadOnly bool
	untracked  []string         // declared keys, to be tracked at the script's first read
	before     *checkpoint      // nil until the first write
	messages   []server.Command // pub/sub messages, buffered until the script can no longer be rolled back
}

// runScript calls run with a new host. If the script is aborted for exceeding a limit, its writes are rolled back.
func (r *request) runScript(flags script.Flags, keys []string, isReadOnly bool, run func(script.Host) (any, error)) (any, error) {
	if isReadOnly && flags&(script.Declared|script.NoWrites) == script.Declared {
		return nil, errMayWrite
	}
	h := &host{request: *r, untracked: keys, isReadOnly: isReadOnly || flags&script.NoWrites != 0}
	generator, drawn := r.generator, r.drawn // reads also advance the random state
	before := r.entry.budget.Total()
	r.entry.stored = 0
	response, err := run(h)
	scriptAllocations.record(r.Command, r.entry.stored)
	r.countAllocation(int(r.entry.stored))
	r.countWork(int(r.entry.budget.Total() - before))
	if errors.Is(err, script.ErrAborted) {
		if r.generator, r.drawn = generator, drawn; h.before != nil {
			r.rollBack(h.before)
		}
		return nil, fmt.Errorf("%w; it has changed nothing", err)
	}
	h.scriptArgs = nil
	for _, h.Command = range h.messages {
		_, _ = h.commands[h.Name()].run(&h.request) // cannot fail
	}
	return response, err
}

// deniedInScripts lists the commands that Redis forbids in scripts.
var deniedInScripts = strings.Fields(`acl auth blmove blpop brpop brpoplpush bzpopmax bzpopmin client cluster config debug discard eval
	eval_ro evalsha evalsha_ro exec fcall fcall_ro function hello monitor multi psubscribe punsubscribe quit reset script shutdown
	ssubscribe subscribe sunsubscribe unsubscribe unwatch wait watch`)

// scriptOverrides lists the commands that the server normally handles itself, or that behave differently in a script.
var scriptOverrides = []command{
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
		if r.Arg(0) != strconv.Itoa(r.selected) { // reselecting is valid even with a single database
			number, err := r.parseDatabase(r.Arg(0), errNotInteger)
			if err != nil {
				return nil, err
			}
			r.selectDatabase(number)
		}
		return okResponse, nil
	}),
}

// find resolves argv to a command, or returns an error if scripts may not call it. Its results must be the same in all releases;
// see TestScriptCommandSetIsStable.
func (h *host) find(argv []string) (*command, server.Command, error) {
	name := keyword(argv[0])
	c, call, err := h.commands.resolve(argv)
	if slices.Contains(deniedInScripts, name) && !errors.Is(err, errArgCount) {
		return nil, server.Command{}, script.ErrDenied
	}
	if i := slices.IndexFunc(scriptOverrides, func(c command) bool { return c.name == name }); i >= 0 {
		if c, call, err = &scriptOverrides[i], server.NewCommand(name, argv[1:]...), nil; !c.accepts(len(argv)) {
			err = errArgCount
		}
	}
	switch {
	case errors.Is(err, errArgCount):
		err = script.ErrArity
	case err != nil:
		err = script.ErrUnknown
	case h.isReadOnly && mayModify(c):
		err = script.ErrReadOnly
	}
	return c, call, err
}

// mayModify reports whether c may modify the state. TIME is a write only to get the replicated time.
func mayModify(c *command) bool { return !c.isRead && c.name != "time" }

func (h *host) Check(argv []string) error {
	_, _, err := h.find(argv)
	return err
}

func (h *host) Run(argv []string, meter script.Meter) (any, error) {
	c, call, err := h.find(argv)
	if err != nil {
		return nil, err
	}
	h.request = request{Command: call, store: h.store, database: h.database, selected: h.selected, now: h.now, meter: meter, inScript: true}
	h.scriptArgs = argv[len(argv)-call.Len():]
	h.trackRead(c)
	if c.name == "publish" || c.name == "spublish" {
		h.spend(writeSteps, h.argBytes()+3*storedArgBytes)
		h.messages = append(h.messages, call)
		return 0, nil
	}
	if mayModify(c) {
		if h.before == nil {
			h.before = h.checkpoint()
		}
		h.before.save(&h.request, c)
	}
	response, err := h.runMetered(c)
	if final, ok := server.TimeoutResponse(err); ok {
		if err, ok := final.(error); ok {
			return nil, err
		}
		return final, nil
	}
	return response, err
}

// trackRead enables client-side cache tracking for the keys that a script reads. It also tracks the declared keys, as Redis 7.0 does.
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
