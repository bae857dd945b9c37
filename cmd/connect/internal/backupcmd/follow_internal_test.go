package backupcmd

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/operate/replay"
	"github.com/connectraft/connect/internal/operate/restore"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine"
)

const day = 24 * time.Hour

// checksum is a state machine whose state depends on all commands and their order.
type checksum uint64

func (c *checksum) Apply(_ statemachine.Meta, command []byte) ([]byte, error) {
	*c = *c*31 + checksum(binary.BigEndian.Uint64(command))
	return nil, nil
}
func (c *checksum) Query([]byte) ([]byte, error) { return nil, nil }
func (c *checksum) Snapshot(w io.Writer) error   { return binary.Write(w, binary.BigEndian, c) }
func (c *checksum) Restore(r io.Reader) error    { return binary.Read(r, binary.BigEndian, c) }

// model is a cluster with one member, and the directory of its continuous backup. It needs no network, so
// it works in virtual time.
type model struct {
	testing.TB
	dir string

	mu        sync.Mutex
	state     checksum
	stage     *apply.State
	writes    []write // from index 2 on
	binary    uint64
	compacted uint64       // the log up to this index is unavailable
	isHanging bool         // requests block
	log       bytes.Buffer // the output of the backup
}

type write struct {
	at    time.Time
	entry []byte
	state checksum // after the write
}

func newModel(t testing.TB) *model {
	m := &model{TB: t, dir: t.TempDir()}
	m.stage = apply.New(adapter.New(&m.state))
	m.stage.Init(apply.Position{Index: 1, Term: 1, Members: &pb.ConfState{Voters: []uint64{1}}}, nil)
	m.write(time.Now().Add(-time.Second))
	return m
}

func (m *model) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m *model) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *model) Write(p []byte) (n int, err error) {
	m.locked(func() { n, err = m.log.Write(p) })
	return n, err
}

func (m *model) output() (text string) {
	m.locked(func() { text = m.log.String() })
	return text
}

func (m *model) write(at time.Time) {
	m.locked(func() {
		entry := binary.LittleEndian.AppendUint64([]byte{2}, uint64(at.UnixNano()))
		entry = replica.AppendCommand(binary.LittleEndian.AppendUint32(entry, 1),
			replica.Command{Data: binary.BigEndian.AppendUint64(nil, m.stage.Index())})
		m.must(m.stage.ApplyEntry(&pb.Entry{Index: new(m.stage.Index() + 1), Term: new(uint64(1)), Data: entry}, nil, nil))
		m.writes = append(m.writes, write{at, entry, m.state})
	})
}

// writeFor writes every seven minutes, and returns the highest number of full backups meanwhile.
func (m *model) writeFor(period time.Duration) (most int) {
	for end := time.Now().Add(period); time.Now().Before(end); {
		time.Sleep(7*time.Minute + time.Millisecond) // virtual time
		m.write(time.Now())
		most = max(most, len(m.fulls()))
	}
	return most
}

// send writes the state, or the log after have.
func (m *model) send(out io.Writer, now time.Time, have []admin.Have) error {
	w, err := backup.NewWriter(out, backup.Header{Cluster: "own", Member: 1, Taken: now, Format: 15, Binary: m.binary})
	if err != nil {
		return err
	}

	last := backup.Position{Index: m.stage.Index(), Term: 1}
	switch {
	case len(have) == 0:
		err = errors.Join(w.Begin(backup.Group{ID: 1, Position: last, Clock: m.stage.Position().Clock}), m.stage.Snapshot(w))
	case have[0].Index < m.compacted:
		err = w.Begin(backup.Group{ID: 1})
	case have[0].Index < last.Index:
		err = w.Begin(backup.Group{ID: 1, After: backup.Position{Index: have[0].Index, Term: 1}, Position: last})
		for _, write := range m.writes[have[0].Index-1:] {
			err = errors.Join(err, w.Entry(1, write.entry))
		}
	}
	return errors.Join(err, w.Close())
}

func (m *model) RoundTrip(r *http.Request) (_ *http.Response, err error) {
	response, isHanging := httptest.NewRecorder(), false
	m.locked(func() {
		isHanging = m.isHanging
		if r.Method == http.MethodGet {
			err = json.NewEncoder(response).Encode(admin.Status{Cluster: "own", Self: admin.Member{ID: 1},
				Release: "0.15", State: admin.StateServing})
			return
		}
		var request admin.Backup
		err = errors.Join(json.NewDecoder(r.Body).Decode(&request), m.send(response, time.Now(), request.Have))
	})
	if isHanging {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return response.Result(), err
}

// follow starts a continuous backup that fetches the log every 20 minutes.
func (m *model) follow(keep time.Duration) (stop func()) {
	client := quietClient(m)
	client.SetOut(m)
	client.Endpoints = []admin.Member{{ID: 1, Admin: "127.0.0.1:1"}}
	client.Transport = remote.Transport{Scheme: "http", HTTP: &http.Client{Transport: m}}

	ctx, cancel := context.WithCancel(m.Context())
	done := make(chan error, 1)
	go func() {
		done <- follow(ctx, client, m.dir, newSchedule(client.store, 20*time.Minute, time.Hour), &keep, "")
	}()
	synctest.Wait()
	return func() {
		cancel()
		m.must(<-done)
	}
}

func (m *model) fulls() []string {
	paths, err := filepath.Glob(filepath.Join(m.dir, "*.whole"))
	m.must(err)
	return paths
}

// checkRestore restores a time, replays the log, and compares the state.
func (m *model) checkRestore(until time.Time) {
	m.Helper()
	source, err := sourceOf(backup.Local{}, m.dir, until, false)
	m.must(err)
	target := restore.Target{Cluster: "own", Generation: generation.New(""), ID: 1, Voters: []uint64{1}, Dir: m.TempDir(),
		SegmentBytes: 2 << 20, Cuts: source.cuts}
	m.must(errors.Join(restore.Write(m.Context(), target, source.files), restore.Finish(target.Dir)))

	var state checksum
	_, err = replay.Run(replay.Options{Dir: target.Dir, Group: 1, Machine: &state})
	m.must(err)
	count, _ := slices.BinarySearchFunc(m.writes, until, func(w write, at time.Time) int { return w.at.Compare(at) })
	if want := m.writes[count-1].state; state != want || strings.Contains(source.report, "INCOMPLETE") {
		m.Errorf("the state at %v is %x, want %x: %s", until, state, want, source.report)
	}
}

func TestWeekOfHistory(t *testing.T) {
	fulltest.Only(t)
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t)
		stop := m.follow(7 * day)
		most := m.writeFor(4 * day)
		stop()
		stop = m.follow(7 * day)
		most = max(most, m.writeFor(5*day+13*time.Hour))
		stop()

		taken := strings.Count(m.output(), "from member 1")
		t.Logf("%d full backups were taken, at most %d were stored, and %d remain", taken, most, len(m.fulls()))
		if most > 12 || taken < 9*24 {
			t.Error("want one full backup per hour, and at most 12 of them stored")
		}
		v, err := verifyDirectory(backup.Local{}, m.dir, false)
		m.must(err)
		if len(v.ranges) != 1 || time.Since(v.ranges[0].From) > 8*day || v.ageText(m.dir, v.AsOf()) != "" {
			t.Errorf("ranges = %v, want one of at most 8 days: %s", v.ranges, v.ageText(m.dir, v.AsOf()))
		}

		start, random := time.Now().Add(-7*day), rand.New(rand.NewPCG(1, 2))
		m.checkRestore(start)
		for range 20 {
			m.checkRestore(start.Add(time.Duration(random.Int64N(int64(v.AsOf().Sub(start))))))
		}
	})
}

func TestIdleClusterGetsNoFullBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t)
		stop := m.follow(4 * time.Hour)
		m.writeFor(2 * time.Hour)
		time.Sleep(2 * time.Hour)
		before := m.fulls()
		time.Sleep(5 * time.Hour)
		stop()
		latest := before[max(len(before)-1, 0):]
		if len(before) < 2 || !slices.Equal(m.fulls(), latest) {
			t.Fatalf("of %v, the full backups %v remain; want only the latest", before, m.fulls())
		}

		// The idle time stays restorable after a gap.
		idle := time.Now().Add(-90 * time.Minute)
		m.write(time.Now())
		m.compacted = m.stage.Index()
		time.Sleep(time.Minute)
		stop = m.follow(4 * time.Hour)
		time.Sleep(time.Hour)
		stop()
		m.checkRestore(idle)
	})
}

func TestCorruptedBackupOfAnIdleClusterIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t)
		stop := m.follow(day)
		time.Sleep(90 * time.Minute)
		m.must(os.Truncate(m.fulls()[0], 200))
		time.Sleep(2 * time.Hour)
		stop()
		if _, err := verifyLatest(backup.Local{}, m.dir, false); err != nil {
			t.Error(err)
		}
	})
}

func TestFirstFullBackupOfABinaryRemains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t)
		stop := m.follow(7 * day)
		m.writeFor(150 * time.Minute)
		m.locked(func() { m.binary = 2 })
		m.writeFor(5 * time.Hour)
		stop()

		h, err := backup.ReadHeader(backup.Local{}, m.fulls()[1])
		if err != nil || len(m.fulls()) != 5 || h.Taken.UTC().Hour() != 3 {
			t.Errorf("full backups = %v, of which the second is %+v, %v", m.fulls(), h, err)
		}
	})
}

func TestLowSpaceDeletesRedundantBackups(t *testing.T) {
	spaceOf = func(string) (vfs.Space, bool) { return vfs.Space{Total: 1 << 30}, true }
	t.Cleanup(func() { spaceOf = vfs.SpaceOf })
	synctest.Test(t, func(t *testing.T) {
		m, start := newModel(t), time.Now()
		stop := m.follow(7 * day)
		m.writeFor(4 * time.Hour)
		time.Sleep(3 * time.Hour)
		stop()

		if len(m.fulls()) != 2 || !strings.Contains(m.output(), "all times remain restorable") {
			t.Errorf("full backups = %v, want the first and the latest: %s", m.fulls(), m.output())
		}
		m.checkRestore(start.Add(150 * time.Minute))
	})
}

func TestLowSpaceKeepsTheFirstFullBackupOfABinary(t *testing.T) {
	spaceOf = func(string) (vfs.Space, bool) { return vfs.Space{Total: 1 << 30}, true }
	t.Cleanup(func() { spaceOf = vfs.SpaceOf })
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t)
		stop := m.follow(7 * day)
		m.writeFor(90 * time.Minute)
		m.locked(func() { m.binary = 2 })
		m.writeFor(3 * time.Hour)
		time.Sleep(3 * time.Hour)
		stop()

		if len(m.fulls()) != 3 {
			t.Errorf("full backups = %v, want the first of each binary and the latest", m.fulls())
		}
	})
}

func TestShorterPeriodIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t)
		for _, keep := range []time.Duration{time.Hour, 7 * day, 7 * day, 3 * day} {
			stop := m.follow(keep)
			time.Sleep(time.Hour)
			stop()
		}
		if text := m.output(); strings.Count(text, "shortens") != 1 || !strings.Contains(text, "from 7 days to 3 days") {
			t.Errorf("want one line about the shorter period: %s", text)
		}
	})
}

func TestStoppingBlamesNoMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t)
		stop := m.follow(day)
		m.locked(func() { m.isHanging = true })
		time.Sleep(20*time.Minute + time.Second)
		stop()
		if strings.Contains(m.output(), "failed") {
			t.Error(m.output())
		}
	})
}

// BenchmarkRestoreAcrossADay restores and replays a full backup and 86,400 log files with one write each.
func BenchmarkRestoreAcrossADay(b *testing.B) {
	m, now := newModel(b), time.Now()
	var have []admin.Have
	for number := range uint64(day/time.Second) + 1 {
		var sent, stored bytes.Buffer
		m.must(m.send(&sent, now, have))
		_, err := backup.Save(&stored, &sent, number, "", nil)
		m.must(errors.Join(err, os.WriteFile(filepath.Join(m.dir, backup.FileName(number+1, number == 0)), stored.Bytes(), 0o600)))

		have = []admin.Have{{Group: 1, Index: m.stage.Index()}}
		m.write(now.Add(time.Millisecond))
		now = now.Add(time.Second)
	}

	for b.Loop() {
		m.checkRestore(now.Add(-time.Second))
	}
}
