package diskstate_test

import (
	"bytes"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	sm "github.com/connectraft/connect/statemachine"
)

// interruptedBuffer calls interrupt before each write.
type interruptedBuffer struct {
	data      []byte
	interrupt func()
}

func (b *interruptedBuffer) Write(p []byte) (int, error) {
	b.interrupt()
	b.data = append(b.data, p...)
	return len(p), nil
}

func TestSnapshotUnderWrites(t *testing.T) {
	const keys, size = 400, 9000
	for _, event := range []string{"none", "table dropped", "little space"} {
		t.Run(event, func(t *testing.T) {
			m, r := openHosted(t, t.TempDir(), keys, size), rand.New(rand.NewPCG(1, 2))
			overwrite := func() {
				for range 8 {
					check(t, m.write(func(s *texts) {
						for range 20 {
							s.A.Set(r.IntN(keys+20), strings.Repeat("w", size-r.IntN(100)))
						}
						s.A.Delete(r.IntN(keys))
						s.B.Set(r.IntN(keys), "b")
					}))
					check(t, m.Commit(nil))
				}
			}
			overwrite()
			want, before := written(t, m.Snapshot), int64(keys*size)
			got := interruptedBuffer{interrupt: func() {
				switch overwrite(); event {
				case "table dropped":
					check(t, m.write(func(s *texts) { s.A = sm.Map[int, string]{} }))
				case "little space":
					m.free = func() int64 { return 32 << 20 }
				}
			}}
			if check(t, m.Freeze()(&got)); !bytes.Equal(got.data, want) {
				t.Error("the snapshot differs from the frozen state")
			}
			if free := m.ReusableBytes(); event == "none" && free > before/2 {
				t.Errorf("a state of %d KiB has %d KiB of unused pages after the snapshot, want at most half", before>>10, free>>10)
			}
			if files := must(os.ReadDir(m.dir)); len(files) != 1 {
				t.Errorf("files = %v, want only the state file", files)
			}
		})
	}
}

func TestFrozenCommitIsWrittenOnce(t *testing.T) {
	write := filled(t, 1, "element").Freeze()
	written(t, write)

	var second bytes.Buffer
	if err := write(&second); err == nil || !strings.Contains(err.Error(), "only once") || second.Len() > 0 {
		t.Errorf("second write: %d bytes, error %v; want only an error", second.Len(), err)
	}
}
