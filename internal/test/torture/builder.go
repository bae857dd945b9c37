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
	buildersEach     = 4   // clients of each structure
	instanceOpsMax   = 400 // after which a structure gets new keys, to bound the work of the checker
	instanceDoubtMax = 3   // the same for writes whose outcome is unknown
	builderNumber    = 3000
)

// instances has the histories of all structures. Its methods may be called from any goroutine.
type instances struct {
	mu      sync.Mutex
	all     []*key
	active  map[*structure]*key
	changed map[kind]int
}

// start starts the clients of all structures, each on another node than the one before.
func (s *instances) start(ctx context.Context, clients *sync.WaitGroup, nodes []*process, clk clock) {
	s.active, s.changed = map[*structure]*key{}, map[kind]int{}
	for i := range len(structures) * buildersEach {
		of := &structures[i/buildersEach]
		b := &builder{number: builderNumber + i, of: of, instances: s, clock: clk,
			session: &respSession{nodes: nodes, turn: i % len(nodes), database: of.database}}
		clients.Go(func() { b.run(ctx) })
	}
}

// begin returns the instance for the next operation, and a value that is unique.
func (s *instances) begin(of *structure) (k *key, unique string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k = s.active[of]; k == nil || len(k.history) >= instanceOpsMax || k.unknown >= instanceDoubtMax {
		k = &key{name: fmt.Sprint(of.name, len(s.all)), structure: of}
		s.all, s.active[of] = append(s.all, k), k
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

// changing has the kinds of operations that change a structure.
var changing = []kind{swap, acquire, release, push, claim, take}

// changes counts the operations that have changed something.
func (s *instances) changes() map[kind]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.changed)
}

// check judges the histories after the clients have ended, and returns a summary of them.
func (s *instances) check(dir string, f *findings) (summary string) {
	checkHistories(s.all, false, dir, f)
	for _, k := range changing {
		if summary += fmt.Sprintf("%s %d, ", k, s.changed[k]); s.changed[k] == 0 {
			f.inconclusive("no %s has succeeded", k)
		}
	}
	open := 0
	for _, k := range s.all {
		open += k.unknown
	}
	return fmt.Sprintf("%sunknown %d", summary, open)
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

// builder is a client of one structure.
type builder struct {
	number    int
	of        *structure
	instances *instances
	clock     clock
	session   *respSession
	seen      string
}

func (b *builder) run(ctx context.Context) {
	defer b.session.close()
	for ctx.Err() == nil {
		begin := time.Now()
		k, unique := b.instances.begin(b.of)
		o, words, script := b.of.draw(k.name, b.seen, unique)
		o.Client, o.Via, o.Key, o.Call = b.number, b.session.via(), k.name, b.clock.now()
		var r reply
		r, o.Outcome, o.Detail = b.do(words, script)
		o.Return, o.Value = b.clock.now(), r.text+r.failed // no model answers with an error
		b.instances.finish(k, o)
		if o.Outcome != applied {
			Sleep(ctx, pauseRefused)
		} else if o.Value != "0" && o.Value != "1" {
			b.seen = o.Value
		}
		Sleep(ctx, pace-time.Since(begin))
	}
}

// do calls a script as client libraries do: by its hash, and with its text if the cluster does not have it.
func (b *builder) do(words []string, script string) (reply, outcome, string) {
	if script == "" {
		return b.session.do(nil, words)
	}
	r, o, detail := b.session.do(nil, slices.Concat([]string{"evalsha", fmt.Sprintf("%x", sha1.Sum([]byte(script)))}, words))
	if strings.HasPrefix(r.failed, "NOSCRIPT") {
		return b.session.do(nil, slices.Concat([]string{"eval", script}, words))
	}
	return r, o, detail
}
