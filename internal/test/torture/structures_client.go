package torture

import (
	"context"
	"crypto/sha1"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	clientsPerStructure  = 4
	maxInstanceOps       = 400 // operations per instance, to bound the work of the checker
	maxUnknownWrites     = 3   // writes with an unknown outcome per instance, for the same reason
	firstStructureClient = 3000
)

// instances records a history for each instance of a structure. An instance is a set of keys, and is replaced when its history
// grows too large. The methods are safe for concurrent use.
type instances struct {
	mu      sync.Mutex
	all     []*key
	active  map[*structure]*key
	changed map[kind]int
}

// start starts the clients of all structures, distributed round-robin over the nodes.
func (s *instances) start(ctx context.Context, clients *sync.WaitGroup, nodes []*process, clk clock) {
	s.active, s.changed = map[*structure]*key{}, map[kind]int{}
	for i := range len(structures) * clientsPerStructure {
		spec := &structures[i/clientsPerStructure]
		c := &structureClient{number: firstStructureClient + i, spec: spec, instances: s, clock: clk,
			session: &respSession{nodes: nodes, turn: i % len(nodes), database: spec.database}}
		clients.Go(func() { c.run(ctx) })
	}
}

// begin returns the instance for the next operation, and a value that is unique within it.
func (s *instances) begin(spec *structure) (k *key, unique string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k = s.active[spec]; k == nil || len(k.history) >= maxInstanceOps || k.unknown >= maxUnknownWrites {
		k = &key{name: fmt.Sprint(spec.name, len(s.all)), structure: spec}
		s.all, s.active[spec] = append(s.all, k), k
	}
	k.values++
	return k, "v" + strconv.Itoa(k.values)
}

func (s *instances) finish(k *key, o operation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o.Outcome == unknown && o.write() {
		k.unknown++
		o.Return = never
	}
	if hasChanged(o) {
		s.changed[o.Kind]++
	}
	k.history = append(k.history, o)
}

var mutatingKinds = []kind{swap, acquire, release, push, claim, take}

// changes returns the number of operations of each kind that modified a structure.
func (s *instances) changes() map[kind]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.changed)
}

// check verifies that the histories are linearizable, and returns a summary. The clients must have stopped.
func (s *instances) check(dir string, f *findings) (summary string) {
	checkHistories(s.all, false, dir, f)
	for _, k := range mutatingKinds {
		if summary += fmt.Sprintf("%s %d, ", k, s.changed[k]); s.changed[k] == 0 {
			f.inconclusive("no %s has succeeded", k)
		}
	}
	unknownWrites := 0
	for _, k := range s.all {
		unknownWrites += k.unknown
	}
	return fmt.Sprintf("%sunknown %d", summary, unknownWrites)
}

func hasChanged(o operation) bool {
	switch {
	case o.Outcome != applied:
		return false
	case o.Kind == swap, o.Kind == release:
		return o.Value == "1"
	case o.Kind == acquire:
		return strings.Contains(o.Value, " ")
	}
	return o.Value != ""
}

// structureClient runs random operations on one structure.
type structureClient struct {
	number       int
	spec         *structure
	instances    *instances
	clock        clock
	session      *respSession
	lastResponse string
}

func (c *structureClient) run(ctx context.Context) {
	defer c.session.close()
	for ctx.Err() == nil {
		begin := time.Now()
		k, unique := c.instances.begin(c.spec)
		o, args, script := c.spec.generate(k.name, c.lastResponse, unique)
		o.Client, o.Via, o.Key, o.Call = c.number, c.session.via(), k.name, c.clock.now()
		var r reply
		r, o.Outcome, o.Detail = c.do(args, script)
		o.Return, o.Value = c.clock.now(), r.text+r.failed // No model returns an error, so an error reply fails the check.
		c.instances.finish(k, o)
		if o.Outcome != applied {
			Sleep(ctx, pauseRefused)
		} else if o.Value != "0" && o.Value != "1" {
			c.lastResponse = o.Value
		}
		Sleep(ctx, pace-time.Since(begin))
	}
}

// do sends a command or runs a script. Like Redis client libraries, it tries EVALSHA first and falls back to EVAL.
func (c *structureClient) do(args []string, script string) (reply, outcome, string) {
	if script == "" {
		return c.session.do(nil, args)
	}
	r, o, detail := c.session.do(nil, slices.Concat([]string{"evalsha", fmt.Sprintf("%x", sha1.Sum([]byte(script)))}, args))
	if strings.HasPrefix(r.failed, "NOSCRIPT") {
		return c.session.do(nil, slices.Concat([]string{"eval", script}, args))
	}
	return r, o, detail
}
