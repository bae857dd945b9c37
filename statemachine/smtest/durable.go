package smtest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/statemachine"
)

const (
	durableSeeds = 5
	// livesMax bounds the processes of one seed. Each gets a little further than the one before, or begins again.
	livesMax = 200
)

// CheckDurable tests whether a machine keeps what [statemachine.Durable] promises. It applies random commands in processes that
// kill themselves at any moment, in a commit or while a snapshot is read, and fails the test if
//
//   - a commit that has returned is lost, or one is there in part;
//   - the state goes on with other answers after a crash than without one;
//   - what View and Freeze return does not stay as it was when commands follow.
//
// The processes run the test binary again, with this test alone. What a power cut leaves of the files is beyond it: the machine
// has to sync them.
func CheckDurable[S any](t testing.TB, newMachine func(...statemachine.On[S]) (statemachine.Machine, error), draw Draw) {
	t.Helper()
	checkDurable(t, func(requests []statemachine.Request) (statemachine.Machine, error) {
		commands, err := commandsOf[S](requests)
		if err != nil {
			return nil, err
		}
		return newMachine(commands...)
	}, draw)
}

func checkDurable(t testing.TB, newMachine func([]statemachine.Request) (statemachine.Machine, error), draw Draw) {
	t.Helper()
	if file := os.Getenv(lifeVariable); file != "" {
		os.Exit(liveOnce(file, newMachine, draw))
	}
	for _, seed := range seeds(t, durableSeeds) {
		d := &durability{check: newCheck(seed, newMachine, draw), test: t.Name(), seed: seed, dir: t.TempDir()}
		if err := d.run(t.Context()); err != nil {
			t.Errorf("%v\nseed %d repeats most of it: %s=%d go test -run '^%s$'", err, seed, seedVariable, seed, t.Name())
			return
		}
	}
}

// durability is the run of one seed.
type durability struct {
	*check
	test string
	seed uint64
	dir  string
}

func (d *durability) run(ctx context.Context) error {
	if len(d.requests) == 0 {
		return fmt.Errorf("smtest: none of %d commands that were drawn is valid", checkCommands)
	}
	whole, err := d.open("a copy that was never killed", filepath.Join(d.dir, "whole"))
	if err != nil {
		return err
	}
	defer whole.close()
	l := life{Seed: d.seed, Dir: filepath.Join(d.dir, "killed"), Snapshot: filepath.Join(d.dir, "snapshot")}
	l.SnapshotAt = 1 + d.random.IntN(len(d.requests))
	if err := whole.reach(l.SnapshotAt, d.random); err != nil {
		return err
	}
	var snapshot bytes.Buffer
	if err := errors.Join(whole.machine.Snapshot(&snapshot), os.WriteFile(l.Snapshot, snapshot.Bytes(), 0o600)); err != nil {
		return err
	}
	if err := whole.reach(len(d.requests), d.random); err != nil {
		return err
	}
	l.Answers = whole.answers
	if err := d.live(ctx, &l); err != nil {
		return err
	}
	killed, err := l.open(d.check)
	if err != nil {
		return err
	}
	defer killed.close()
	return killed.compare(&whole.replica)
}

// live has one process after the other work on the same state, until one has carried out all commands.
func (d *durability) live(ctx context.Context, l *life) error {
	for l.Number = range livesMax {
		l.Dies = l.Number < livesMax/4
		encoded, err := json.Marshal(l)
		file := filepath.Join(d.dir, "life")
		if err = errors.Join(err, os.WriteFile(file, encoded, 0o600)); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, waittest.Patience)
		c := exec.CommandContext(ctx, os.Args[0], "-test.run="+only(d.test), "-test.count=1")
		c.Env = append(os.Environ(), lifeVariable+"="+file)
		var output, complaints bytes.Buffer
		c.Stdout, c.Stderr = &output, &complaints
		c.WaitDelay = time.Second
		err = c.Run()
		cancel()
		text := output.String()
		if _, reason, failed := strings.Cut(text, failureMark); failed {
			return fmt.Errorf("process %d: %s", l.Number+1, strings.TrimSpace(reason))
		}
		l.read(text)
		switch {
		case err == nil:
			return nil
		case c.ProcessState == nil || c.ProcessState.ExitCode() > 0 && complaints.Len() > 0:
			return fmt.Errorf("process %d has ended: %w\n%s%s", l.Number+1, err, text, complaints.String())
		}
	}
	return fmt.Errorf("smtest: %d processes did not get through %d commands", livesMax, len(d.requests))
}

// only returns the pattern that runs one test, which may be a part of others.
func only(test string) string {
	var parts []string
	for part := range strings.SplitSeq(test, "/") {
		parts = append(parts, "^"+regexp.QuoteMeta(part)+"$")
	}
	return strings.Join(parts, "/")
}

// kept is a copy of the state machine that keeps its state in a directory.
type kept struct {
	replica
	durable statemachine.Durable
	records []statemachine.Record // that Open has returned
}

func (c *check) open(name, dir string) (*kept, error) {
	r, err := c.copyOf(name)
	if err != nil {
		return nil, err
	}
	k := &kept{replica: *r, durable: statemachine.DurableOf(r.machine)}
	if k.durable == nil {
		return nil, fmt.Errorf("smtest: %T keeps its state in memory: want a statemachine.Durable", r.machine)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if k.records, err = k.durable.Open(dir); err != nil {
		return nil, fmt.Errorf("%s cannot be opened: %w", name, err)
	}
	return k, nil
}

func (k *kept) close() { _ = k.durable.Close() }

// reach applies the requests up to a number of them. Now and then it commits, and looks whether that state stays as it is.
func (k *kept) reach(until int, r *rand.Rand) error {
	for k.applied < until {
		if err := k.durable.Commit(nil); err != nil {
			return fmt.Errorf("%s does not commit: %w", k.name, err)
		}
		ended, err := k.watch()
		if err != nil {
			return err
		}
		if err := k.apply(min(until, k.applied+1+r.IntN(40)), nil); err != nil {
			return err
		}
		if err := errors.Join(k.durable.Commit(nil), <-ended); err != nil {
			return err
		}
	}
	return nil
}

// watch reads the state of the last commit beside the commands that follow, and compares it with what the state says now.
func (k *kept) watch() (ended <-chan error, err error) {
	type read struct {
		request statemachine.Request
		want    []byte
		view    func([]byte) ([]byte, error)
	}
	var reads []read
	for _, r := range k.requests {
		if r.IsRead && len(reads) < 5 {
			want, err := k.machine.Query(r.Command)
			if err != nil {
				return nil, err
			}
			reads = append(reads, read{r, want, k.durable.View()})
		}
	}
	var before, again, frozen bytes.Buffer
	if err := errors.Join(k.machine.Snapshot(&before), k.machine.Snapshot(&again)); err != nil {
		return nil, err
	}
	write := statemachine.FreezeOf(k.machine)
	result, at := make(chan error, 1), k.applied
	go func() {
		result <- func() error {
			for _, r := range reads {
				got, err := r.view(r.request.Command)
				if err != nil || !bytes.Equal(got, r.want) {
					return fmt.Errorf("a View after command %d answers %s with %s, %v, and then it was %s", at, describe(r.request),
						describeAnswer(r.request, got), err, describeAnswer(r.request, r.want))
				}
			}
			if write == nil {
				return nil
			}
			err := write(&frozen)
			if err == nil && bytes.Equal(before.Bytes(), again.Bytes()) && !bytes.Equal(before.Bytes(), frozen.Bytes()) {
				err = errors.New("it differs from what Snapshot has written then")
			}
			if err != nil {
				return fmt.Errorf("the state that was frozen after command %d: %w", at, err)
			}
			return nil
		}()
	}()
	return result, nil
}
