package smtest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/connectraft/connect/statemachine"
)

const (
	// childVariable marks a child process of CheckDurable, and names the file with its childRun.
	childVariable = "CONNECT_DURABLE_CHILD"
	commitMark    = "smtest: committed "
	restoreMark   = "smtest: restoring"
	failureMark   = "smtest: wrong: "
)

// childRun is the input of a child process, which may kill itself.
type childRun struct {
	Test string
	Call int // see durability.call

	Seed       uint64
	Number     int
	Dies       bool
	Dir        string
	Answers    [][]byte // the expected answers, by request
	Committed  int      // the newest commit that has returned in an earlier process
	Snapshot   string   // a file with the state after SnapshotAt commands
	SnapshotAt int
	Restoring  bool // a process has died while it read the snapshot: there may be no state
	Restored   bool // a commit has reached SnapshotAt, so the snapshot must not be restored any more
}

// parseOutput updates the input of the next child from the output of the previous one.
func (l *childRun) parseOutput(output string) {
	for line := range strings.Lines(output) {
		if strings.TrimSpace(line) == restoreMark {
			l.Restoring, l.Committed = true, 0
		}
		if _, err := fmt.Sscanf(line, commitMark+"%d\n", &l.Committed); err == nil {
			l.Restoring, l.Restored = false, l.Restored || l.Committed >= l.SnapshotAt
		}
	}
}

// serveDurable does the work of a child process and exits, if this is the call that the parent means.
func (s *subject) serveDurable(file string, call int) {
	var l childRun
	encoded, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(encoded, &l)
	}
	if err == nil {
		if l.Test != s.t.Name() || l.Call != call {
			return
		}
		c := s.newCheck(l.Seed)
		c.drawRequests(nil, func(i int) []byte { return l.Answers[min(i, len(l.Answers)-1)] })
		c.told = c.requests
		err = l.run(c)
	}
	if err != nil {
		fmt.Printf("%s%v\n", failureMark, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func (l *childRun) run(c *check) error {
	r := rand.New(rand.NewPCG(l.Seed, uint64(l.Number)+1))
	k, err := l.open(c)
	if err != nil {
		return err
	}
	defer k.close()
	like := &replica{check: c, name: "a replica that was never killed", answers: l.Answers}
	die := l.killer(r)
	if !l.Restored && r.IntN(3) == 0 {
		if err := l.restore(k, die); err != nil {
			return err
		}
		clear(k.records)
	} else if k.applied == len(c.requests) {
		return nil
	}
	for {
		if err := l.commit(k, r, die); err != nil || k.applied == len(c.requests) {
			return err
		}
		if err := k.apply(min(len(c.requests), k.applied+1+r.IntN(40)), like); err != nil {
			return err
		}
	}
}

// open opens the state and finds out how many commands it has.
func (l *childRun) open(c *check) (*durableReplica, error) {
	name := fmt.Sprintf("a replica that was killed %d times", l.Number)
	k, err := c.open(name, l.Dir)
	if err != nil {
		return nil, err
	}
	if len(k.records) == 0 { // as a node does
		k.close()
		if err := os.RemoveAll(l.Dir); err != nil {
			return nil, err
		}
		if k, err = c.open(name, l.Dir); err != nil {
			return nil, err
		}
		if l.Committed > 0 && !l.Restoring {
			return nil, fmt.Errorf("%s lost its state after committing command %d", name, l.Committed)
		}
		return k, nil
	}
	var sum uint64
	if _, err := fmt.Sscanf(k.records[atKey], "%d %d", &k.applied, &sum); err != nil || sum != sumOf(k.records) {
		return nil, fmt.Errorf("%s has a mix of records from different commits: %q", name, k.records)
	}
	if k.applied < l.Committed {
		return nil, fmt.Errorf("%s lost a commit: recovered to command %d, but had committed command %d", name, k.applied, l.Committed)
	}
	return k, nil
}

// atKey is the key of the record that holds the number of applied commands, and a checksum of all other records.
const atKey = "at"

func sumOf(records map[string]string) uint64 {
	h := fnv.New64a()
	for _, key := range slices.Sorted(maps.Keys(records)) {
		if key != atKey {
			fmt.Fprintf(h, "%q=%q;", key, records[key])
		}
	}
	return h.Sum64()
}

// commit commits with some random changes to the records, and reports the commit on standard output.
func (l *childRun) commit(k *durableReplica, r *rand.Rand, die func()) error {
	var changed []statemachine.Record
	for range r.IntN(4) {
		key := "record " + strconv.Itoa(r.IntN(10))
		one := statemachine.Record{Key: []byte(key)}
		if delete(k.records, key); r.IntN(3) > 0 {
			k.records[key] = strconv.Itoa(r.Int())
			one.Value = []byte(k.records[key])
		}
		changed = append(changed, one)
	}
	k.records[atKey] = fmt.Sprintf("%d %d", k.applied, sumOf(k.records))
	changed = append(changed, statemachine.Record{Key: []byte(atKey), Value: []byte(k.records[atKey])})
	if r.IntN(4) == 0 {
		die()
	}
	if err := k.durable.Commit(changed); err != nil {
		return fmt.Errorf("%s failed to commit: %w", k.name, err)
	}
	fmt.Printf("%s%d\n", commitMark, k.applied)
	return nil
}

func (l *childRun) restore(k *durableReplica, die func()) error {
	state, err := os.ReadFile(l.Snapshot)
	if err != nil {
		return err
	}
	fmt.Println(restoreMark)
	die()
	if err := k.machine.Restore(bytes.NewReader(state)); err != nil {
		return fmt.Errorf("%s failed to restore the snapshot taken after command %d: %w", k.name, l.SnapshotAt, err)
	}
	k.applied = l.SnapshotAt
	return nil
}

// killer returns a function that kills the process after a short random delay, while its caller continues.
func (l *childRun) killer(r *rand.Rand) (die func()) {
	after := time.Duration(r.ExpFloat64() * float64(300*time.Microsecond))
	return func() {
		if !l.Dies {
			return
		}
		time.AfterFunc(after, func() {
			self, err := os.FindProcess(os.Getpid())
			if err = errors.Join(err, self.Kill()); err != nil {
				panic(err)
			}
		})
	}
}
