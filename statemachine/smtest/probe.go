package smtest

import (
	"errors"
	"fmt"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/system/private"
)

// probesPerCommand is how many requests of each command are tried with other arguments.
const probesPerCommand = 3

// probeBytes is how much memory a single write may take while it is probed.
const probeBytes = 1 << 30

// probeThoroughly runs the probe that only Thorough makes an error, so that existing tests keep passing.
func (c *check) probeThoroughly() error {
	err := c.probeArguments(c.inMemory, thoroughProbe)
	if err == nil || c.isThorough {
		return err
	}
	c.warn("%v\nTo fail the test on this, call smtest.Thorough(t) (seed %d)", err, c.seed)
	return nil
}

// probeArguments tries typed writes with the arguments that any client can send and a Draw rarely does. It fails if a write panics
// or does not return.
func (c *check) probeArguments(withCopy copies, kind probeKind) error {
	if isOnVirtualClock() { // which stands still during an endless loop
		return nil
	}
	var running atomic.Pointer[string]
	ended := make(chan error, 1)
	go func() {
		defer close(ended) // the write may call t.Fatal
		ended <- withCopy(func(r *replica) error { return c.probe(r, kind, &running) })
	}()
	const interval = 50 * time.Millisecond
	ticker, limit := time.NewTicker(interval), c.timeLimit()
	defer ticker.Stop()
	var watched *string
	var waited time.Duration // counts ticks, so that a pause of the process is not the write's fault
	var heap uint64
	for {
		select {
		case err := <-ended:
			return err
		case <-ticker.C:
		}
		if now := running.Load(); now != watched || now == nil {
			watched, waited, heap = now, 0, heapBytes()
		} else if heapBytes() > heap+probeBytes { // a goroutine cannot be stopped, and this one would take all memory
			panic(printable(fmt.Sprintf("smtest: unbounded memory allocation in %s", *watched)))
		} else if waited += interval; waited > limit {
			return fmt.Errorf("a replica timed out after %v in %s", limit.Round(time.Second), *watched)
		}
	}
}

func heapBytes() uint64 {
	sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// probe applies the writes and their variants to a copy. While one runs, running has the text for its failure.
func (c *check) probe(r *replica, kind probeKind, running *atomic.Pointer[string]) (err error) {
	r.name = "a replica"
	probes, places := map[string]int{}, map[string]string{}
	for i, request := range c.requests {
		d := private.Of(request).Declaration()
		if c.isEvent(request) {
			if d != nil && d.Effect != nil && d.Effect.IsOrdered { // the drawn result could overtake an item that a variant added
				err = r.completeAll(d, c.meta(i))
			} else {
				_, err = r.carryOut(i)
			}
			if err != nil {
				return fmt.Errorf("after %s, which Validate accepts, %w", kind.description, r.stopped(i, err))
			}
			continue
		}
		if d == nil || d.IsRead {
			continue
		}
		place, ok := places[d.Name]
		if !ok {
			place = c.place(d.Func)
			places[d.Name] = place
		}
		commands := [][]byte{request.Command}
		// Once early, and then when the state has some content.
		if n := probes[d.Name]; n < probesPerCommand && i >= n*len(c.requests)/(probesPerCommand+1) && !c.exempts(d.Name) {
			probes[d.Name]++
			commands = append(commands, kind.variants(d, request.Command)...)
		}
		checksSnapshots := kind.restored != nil && len(commands) > 1
		if kind.isThorough && !c.exempts(d.Name) {
			commands = append(commands, request.Command)
		}
		for _, request.Command = range commands {
			text := fmt.Sprintf("%s%s.\nThis replica also received %s, which any client can send "+
				"unless Validate rejects them. smtest.Exempt(t, %q) disables this check", describe(request), place, kind.description, d.Name)
			running.Store(&text)
			_, err := r.execute(request, c.meta(i))
			if err == nil && checksSnapshots { // now, because the next variant may overwrite the value
				err = kind.restored.checkVariant(r, c.meta(i), request)
			}
			running.Store(nil)
			if _, isPanic := errors.AsType[*panicError](err); isPanic || (err != nil && checksSnapshots) {
				return fmt.Errorf("a replica failed on %s.\n%w", text, err)
			} else if err != nil {
				return nil // the service has chosen to stop
			}
			if !kind.isThorough {
				continue
			}
			if err := r.checkInvariants(); err != nil {
				return fmt.Errorf("%w\nThe last command was %s", err, text)
			}
		}
	}
	return nil
}
