package crashfs_test

import (
	"errors"
	"testing"

	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/internal/system/vfs"
)

func TestFaultChoosesOperations(t *testing.T) {
	m := newDir(t)
	f := durableFile(t, m, "/d/a.log", "")
	g := durableFile(t, m, "/d/b.txt", "")
	remove := m.Inject(crashfs.Fault{
		Ops: crashfs.OpWrite, Glob: "*.log", Nth: 2, Times: 2, Do: crashfs.Effect{Err: crashfs.ErrIO},
	})
	var failed []bool
	for range 5 {
		_, err := f.WriteAt([]byte("x"), 0)
		failed = append(failed, errors.Is(err, crashfs.ErrIO))
		write(t, g, "x", 0)
		must(t, f.SyncData())
	}
	for i, want := range []bool{false, true, true, false, false} {
		if failed[i] != want {
			t.Errorf("write %d failed is %t, want %t", i, failed[i], want)
		}
	}
	remove()
	always := m.Inject(crashfs.Fault{Ops: crashfs.OpAnySync, Glob: "/d/a*", Times: -1,
		Do: crashfs.Effect{Err: crashfs.ErrIO}})
	for range 3 {
		if err := f.Sync(); !errors.Is(err, crashfs.ErrIO) {
			t.Errorf("sync: %v, want EIO", err)
		}
	}
	always()
	must(t, f.Sync())
}

func TestFaultOnEveryOperation(t *testing.T) {
	calls := map[crashfs.OpKind]func(m *crashfs.Mem, f vfs.File) error{
		crashfs.OpOpen: func(m *crashfs.Mem, _ vfs.File) error {
			_, err := m.OpenFile("/d/f", create)
			return err
		},
		crashfs.OpCreate: func(m *crashfs.Mem, _ vfs.File) error {
			_, err := m.OpenFile("/d/new", create)
			return err
		},
		crashfs.OpRead: func(_ *crashfs.Mem, f vfs.File) error {
			_, err := f.ReadAt(make([]byte, 1), 0)
			return err
		},
		crashfs.OpWrite: func(_ *crashfs.Mem, f vfs.File) error {
			_, err := f.WriteAt([]byte("x"), 0)
			return err
		},
		crashfs.OpList: func(m *crashfs.Mem, _ vfs.File) error {
			_, err := m.List("/d")
			return err
		},
		crashfs.OpLock: func(m *crashfs.Mem, _ vfs.File) error {
			_, err := m.Lock("/d/LOCK")
			return err
		},
		crashfs.OpTruncate:    func(_ *crashfs.Mem, f vfs.File) error { return f.Truncate(1) },
		crashfs.OpPreallocate: func(_ *crashfs.Mem, f vfs.File) error { return f.Preallocate(100) },
		crashfs.OpSyncData:    func(_ *crashfs.Mem, f vfs.File) error { return f.SyncData() },
		crashfs.OpSync:        func(_ *crashfs.Mem, f vfs.File) error { return f.Sync() },
		crashfs.OpSyncDir:     func(m *crashfs.Mem, _ vfs.File) error { return m.SyncDir("/d") },
		crashfs.OpRemove:      func(m *crashfs.Mem, _ vfs.File) error { return m.Remove("/d/f") },
		crashfs.OpRename:      func(m *crashfs.Mem, _ vfs.File) error { return m.Rename("/d/f", "/d/g") },
		crashfs.OpMkdir:       func(m *crashfs.Mem, _ vfs.File) error { return m.MkdirAll("/d/sub") },
	}
	for kind, call := range calls {
		m := newDir(t)
		f := durableFile(t, m, "/d/f", "data")
		before := m.Fingerprint()
		m.Inject(crashfs.Fault{Ops: kind, Do: crashfs.Effect{Err: vfs.ErrNoSpace}})
		if err := call(m, f); !errors.Is(err, vfs.ErrNoSpace) {
			t.Errorf("%v: %v, want ErrNoSpace", kind, err)
		}
		if m.Fingerprint() != before {
			t.Errorf("%v failed and changed something", kind)
		}
		if err := call(m, f); err != nil {
			t.Errorf("%v after the fault: %v", kind, err)
		}
	}
}

func TestFaultShortWrite(t *testing.T) {
	m := newDir(t)
	f := durableFile(t, m, "/d/f", "----")
	m.Inject(crashfs.Fault{Ops: crashfs.OpWrite, Do: crashfs.Effect{Err: vfs.ErrNoSpace, Short: 2}})
	n, err := f.WriteAt([]byte("abcd"), 0)
	if n != 2 || !errors.Is(err, vfs.ErrNoSpace) {
		t.Errorf("short write: %d, %v", n, err)
	}
	if got := read(t, m, "/d/f"); got != "ab--" {
		t.Errorf("content %q", got)
	}
}

func TestFaultSyncFailsOnceThenLies(t *testing.T) {
	m := newDir(t)
	f := durableFile(t, m, "/d/f", "--")
	m.Inject(crashfs.Fault{Ops: crashfs.OpSyncData, Do: crashfs.SyncFailsOnce()})
	write(t, f, "a", 0)
	if err := f.SyncData(); !errors.Is(err, crashfs.ErrIO) {
		t.Fatalf("sync: %v, want EIO", err)
	}
	write(t, f, "b", 1)
	must(t, f.SyncData())
	if got := read(t, m, "/d/f"); got != "ab" {
		t.Errorf("the page cache holds %q", got)
	}
	expectOutcomes(t, m, "/d/f", crashfs.ClassDefault, "-b")
}

func TestFaultLostSync(t *testing.T) {
	m := newDir(t)
	f := durableFile(t, m, "/d/f", "-")
	m.Inject(crashfs.Fault{Ops: crashfs.OpSyncData, Do: crashfs.Effect{LoseSync: true}})
	write(t, f, "a", 0)
	must(t, f.SyncData())
	expectOutcomes(t, m, "/d/f", simpleClasses, "-", "a")
	must(t, f.SyncData())
	expectOutcomes(t, m, "/d/f", simpleClasses, "a")
	g := open(t, m, "/d/g", create)
	must(t, g.Sync())
	m.Inject(crashfs.Fault{Ops: crashfs.OpSyncDir, Do: crashfs.Effect{LoseSync: true}})
	must(t, m.SyncDir("/d"))
	expectOutcomes(t, m, "/d/g", simpleClasses, "", "missing")
}

func TestFaultBitFlipIsTransient(t *testing.T) {
	m := newDir(t)
	f := durableFile(t, m, "/d/f", "abc")
	m.Inject(crashfs.Fault{Ops: crashfs.OpRead, Do: crashfs.Effect{FlipBit: true, FlipBitAt: 9}})
	for _, want := range []string{"a`c", "abc"} {
		got := make([]byte, 3)
		if _, err := f.ReadAt(got, 0); err != nil || string(got) != want {
			t.Errorf("read %q, %v; want %q", got, err, want)
		}
	}
}

func TestFaultMisdirectedWrite(t *testing.T) {
	tests := []struct {
		name string
		to   crashfs.Misdirect
		f, g string
	}{
		{"other offset", crashfs.Misdirect{Shift: 2}, "--xy", "...."},
		{"before the start", crashfs.Misdirect{Shift: -1}, "----", "...."},
		{"other file", crashfs.Misdirect{Name: "/d/g"}, "----", "xy.."},
		{"no such file", crashfs.Misdirect{Name: "/d/none"}, "----", "...."},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			m := newDir(t)
			f := durableFile(t, m, "/d/f", "----")
			durableFile(t, m, "/d/g", "....")
			m.Inject(crashfs.Fault{Ops: crashfs.OpWrite, Do: crashfs.Effect{Misdirect: &test.to}})
			write(t, f, "xy", 0)
			if got := read(t, m, "/d/f"); got != test.f {
				t.Errorf("f holds %q, want %q", got, test.f)
			}
			if got := read(t, m, "/d/g"); got != test.g {
				t.Errorf("g holds %q, want %q", got, test.g)
			}
		})
	}
}

func TestFaultStall(t *testing.T) {
	m := newDir(t)
	f := durableFile(t, m, "/d/f", "-")
	entered, release, done := make(chan crashfs.Op), make(chan struct{}), make(chan error)
	m.Inject(crashfs.Fault{Ops: crashfs.OpSyncData, Do: crashfs.Effect{Hook: func(op crashfs.Op) {
		entered <- op
		<-release
	}}})
	write(t, f, "a", 0)
	go func() { done <- f.SyncData() }()
	if op := <-entered; op.Name != "d/f" || op.Kind != crashfs.OpSyncData {
		t.Errorf("stalled %v", &op)
	}
	durableFile(t, m, "/d/other", "x") // The rest of the disk goes on.
	expectOutcomes(t, m, "/d/f", simpleClasses, "-", "a")
	close(release)
	must(t, <-done)
	expectOutcomes(t, m, "/d/f", simpleClasses, "a")
}
