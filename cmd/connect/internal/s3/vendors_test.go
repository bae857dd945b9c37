package s3

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
)

func TestRetryableResponses(t *testing.T) {
	f := startFake(t)
	b := newBucket(t)
	for code, status := range map[string]int{conflictCode: 409, "OperationAborted": 409, "BadDigest": 400, "IncompleteBody": 400,
		"ClientDisconnect": 400, "RequestTimeout": 400, "TokenRefreshRequired": 400, "TemporaryRedirect": 307, "TooManyRequests": 429} {
		f.failOnce("PUT", "", status, code)
		must(t, b.put(t.Context(), "s3://backups/"+code, []byte("x"), ""))
	}
	for _, code := range []string{"InternalError", "<invalid XML"} {
		f.failOnce("GET", "list-type", 200, code)
		if names, err := b.Names("s3://backups"); len(names) == 0 {
			t.Errorf("%s: no names, error %v", code, err)
		}
	}
	f.failOnce("PUT", "", 403, "AccessDenied")
	if b.put(t.Context(), "s3://backups/denied", []byte("x"), "") == nil {
		t.Error("a permanent error was retried")
	}
}

func TestPartsHaveEqualSizes(t *testing.T) {
	f := startFake(t)
	b := newBucket(t)
	f.failOnce("POST", "uploadId", 200, "ServiceUnavailable")
	u := b.Create(t.Context(), "s3://backups/a")
	u.partSize = 4
	for _, text := range []string{"abc", "defghijklm", "nop"} {
		_, err := io.WriteString(u, text)
		must(t, err)
	}
	must(t, u.Publish(nil))
	f.set(func() {
		if got := fmt.Sprintf("%s", f.parts); got != "[abcd efgh ijkl mnop]" {
			t.Errorf("parts = %s, want [abcd efgh ijkl mnop]", got)
		}
	})

	u = b.Create(t.Context(), "s3://backups/b")
	u.parts = make([]minio.CompletePart, maxParts-1)
	if _, err := u.Write(make([]byte, partBytes+1)); !errors.Is(err, ErrRestart) || b.Create(t.Context(), u.path).partSize <= partBytes {
		t.Errorf("too many parts did not cause a restart with larger ones: %v", err)
	}
}

func TestListingIsCheckedAgainstTheLock(t *testing.T) {
	f := startFake(t)
	want := []string{"0000000003.whole", "0000000004.log", "0000000005.log", "0000000009.whole", "0000000010.log", "lock"}
	for _, name := range want {
		f.objects[name] = []byte(`{"reserved": 9}`)
	}
	f.set(func() { f.unlisted = want[1:5] })
	if names, err := newBucket(t).Names("s3://backups"); !slices.Equal(names, want) {
		t.Errorf("Names = %v, %v; want all objects, including unlisted ones", names, err)
	}
	f.set(func() { f.unlisted = want[1:] })
	if names, err := newBucket(t).Names("s3://backups"); !errors.Is(err, backup.ErrUnavailable) {
		t.Errorf("with the lock object unlisted: Names = %v, %v; want ErrUnavailable", names, err)
	}
}

func TestLeaseSkipsRedundantRenewals(t *testing.T) {
	startFake(t)
	l := &Lease{bucket: newBucket(t), path: "s3://backups/lock", owner: "first"}
	must(t, l.write(t.Context(), record{Owner: l.owner, Reserved: 1}))
	for _, c := range []struct {
		age       time.Duration
		number    uint64
		isWritten bool
	}{{-time.Hour, 1, false}, {-time.Hour, 2, true}, {renewPeriod, 2, true}} {
		before := read(t, l.bucket, l.path)
		l.renewed = time.Now().Add(-c.age)
		must(t, l.Confirm(t.Context(), c.number))
		if bytes.Equal(before, read(t, l.bucket, l.path)) == c.isWritten {
			t.Errorf("%+v: Confirm wrote or skipped the lock object unexpectedly", c)
		}
	}
	l.owner = "former"
	if err := l.Confirm(t.Context(), 0); !errors.Is(err, backup.ErrLockLost) {
		t.Errorf("Confirm by a former holder with a recent renewal = %v, want ErrLockLost", err)
	}
}

// Listing a versioned bucket must find the backup files even if more than a page of delete markers precedes them.
func (s *store) testVersioning(t *testing.T) {
	const dir, deleted, total = "s3://versioned/shop", 1100, 1600
	b, err := New(t.Context(), dir)
	must(t, err)
	must(t, b.core.MakeBucket(t.Context(), b.name, minio.MakeBucketOptions{}))
	must(t, b.core.EnableVersioning(t.Context(), b.name))
	var paths []string
	for i := range uint64(total) {
		paths = append(paths, b.Join(dir, backup.FileName(i+1, i == deleted)))
		must(t, b.put(t.Context(), paths[i], []byte("x"), ""))
	}
	must(t, b.put(t.Context(), b.Join(dir, backup.LockName), fmt.Appendf(nil, `{"reserved": %d}`, total), ""))
	for _, expired := range [][]string{paths[:10], paths[10:deleted]} {
		must(t, b.Remove(dir, expired))
		if chain, err := backup.Chain(b, dir); !slices.Equal(chain, paths[deleted:]) {
			t.Errorf("the chain has %d files, want %d: %v", len(chain), total-deleted, err)
		}
	}
}

func TestConflictRestartsAMultipartUpload(t *testing.T) {
	proctest.Long(t)
	f, c := startFake(t), startCluster(t, "kv", 1, "")
	c.storeLarge(partBytes/valueBytes + 1)
	f.failOnce("POST", "uploadId", 409, conflictCode)
	c.expect(0, "must be restarted", "backup --output s3://backups/a")
	c.expect(0, "intact", "backup verify s3://backups/a")
}

func TestArchivedAndMissingObjects(t *testing.T) {
	proctest.Long(t)
	const dir = "s3://backups/shop"
	f, c := startFake(t), startCluster(t, "kv", 1, "")
	s, metrics := &store{Bucket: newBucket(t)}, porttest.Address(t)
	follower := c.follow(dir, "--keep=1d", "--metrics="+metrics)
	follower.awaitOutput(t, "full backup of")
	response, err := http.Get("http://" + metrics + "/metrics")
	must(t, err)
	defer response.Body.Close()
	if text, _ := io.ReadAll(response.Body); !bytes.Contains(text, []byte("age_seconds")) || bytes.Contains(text, []byte("Inf")) {
		t.Errorf("the metrics have no age:\n%s", text)
	}
	follower.stop(t)

	f.set(func() {
		f.intercept = func(w http.ResponseWriter, r *http.Request) bool {
			isArchived := r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, backup.FileName(1, true))
			if isArchived {
				respondError(w, http.StatusForbidden, "InvalidObjectState")
			}
			return isArchived
		}
		checked, err := backup.NewReader(bytes.NewReader(f.objects["shop/"+backup.FileName(1, true)]))
		must(t, err)
		f.objects["shop/checked"], err = backup.Checked(checked.Header(), 1) // the process may have stopped before writing it
		must(t, err)
	})
	c.expect(2, "is archived", "restore", dir, "--data", t.TempDir())
	follower = c.follow(dir)
	follower.awaitOutput(t, "full backup of")
	c.do("INCR n", 1)
	s.awaitCurrent(c, dir)
	s.awaitCurrent(c, dir) // only the checked object can advance the time again
	follower.stop(t)
	c.expect(0, "files are archived", "backup verify", dir)
	c.expect(0, "not verified", "backup verify --age-only --max-age 1h", dir)

	chain, err := backup.Chain(s, dir)
	must(t, err)
	must(t, s.Remove(dir, chain[1:]))
	c.expect(1, "INCOMPLETE", "backup verify", dir)
	c.expect(1, "INCOMPLETE", "restore", dir, "--data", t.TempDir())
	must(t, s.Remove(dir, []string{dir + "/checked"}))
	c.expect(0, "restored the state", "restore", dir, "--data", t.TempDir())
}
