package s3

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/test/porttest"
)

func TestInvalidSettings(t *testing.T) {
	address := porttest.Address(t)
	for _, c := range []struct{ path, variable, value, want string }{
		{path: "s3://", want: "s3://BUCKET/PREFIX"},
		{path: "s3://key:hidden@backups/a", want: "s3://BUCKET/PREFIX"},
		{path: "s3://backups//a", want: "without empty"},
		{path: "s3://backups/../a", want: "without empty"},
		{"s3://backups", "AWS_SECRET_ACCESS_KEY", "", "AWS_SECRET_ACCESS_KEY"},
		{"s3://backups", "AWS_ENDPOINT_URL", address, "want https://HOST"},
		{"s3://backups", "AWS_ENDPOINT_URL", "http://key:hidden@" + address, "want https://HOST"},
		{"s3://backups", "AWS_ENDPOINT_URL_S3", "http://" + address + "/backups", "want https://HOST"},
	} {
		setEnv(t, "http://"+address)
		if c.variable != "" {
			t.Setenv(c.variable, c.value)
		}
		_, err := New(t.Context(), c.path)
		if text := fmt.Sprint(err); !strings.Contains(text, c.want) || strings.Contains(text, "hidden") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// Exactly one of two concurrent uploads succeeds, although requests are throttled and responses are lost.
func (s *store) testTwoWriters(t *testing.T) {
	s.proxy(t, unreliable())
	b := newBucket(t)
	const chunkBytes = 1 << 20
	for _, size := range []int{100, partBytes, 2*partBytes + 1} {
		path := fmt.Sprint("s3://backups/two writers+ü/", size)
		content := func(writer int) []byte { return bytes.Repeat([]byte{byte(writer), 2, 3}, size)[:size] }
		uploads, errs := []*Upload{b.Create(t.Context(), path), b.Create(t.Context(), path)}, make([]error, 2)
		for i, u := range uploads {
			for chunk := range slices.Chunk(content(i), chunkBytes) {
				if _, err := u.Write(chunk); err != nil || len(u.buffer) > partBytes {
					t.Fatalf("Write buffered %d bytes, error %v; want at most one part", len(u.buffer), err)
				}
			}
		}
		var writers sync.WaitGroup
		for i, u := range uploads {
			writers.Go(func() { errs[i] = u.Publish(nil) })
		}
		writers.Wait()
		winner := slices.Index(errs, nil)
		if winner < 0 || !errors.Is(errs[1-winner], fs.ErrExist) {
			t.Fatalf("%d bytes: errors %v, want one success and one conflict", size, errs)
		}
		before := s.incompleteUploads(t, path)
		uploads[1-winner].Discard()
		if size > partBytes && s.incompleteUploads(t, path) != before-1 {
			t.Error("Discard did not abort the rejected multipart upload")
		}
		if !bytes.Equal(read(t, b, path), content(winner)) {
			t.Errorf("%d bytes: object content differs from the successful upload", size)
		}
	}
	if names, err := b.Names("s3://backups/two writers+ü/"); len(names) != 3 || names[0] != "100" {
		t.Errorf("Names = %v, %v; want 3 names, starting with 100", names, err)
	}
}

func (s *store) testLease(t *testing.T) {
	const dir, keep = "s3://backups/lease", "s3://backups/lease/keep"
	ctx := t.Context()
	first, _, err := s.Lock(ctx, dir, func() { t.Error("Lock waited although the prefix was not locked") })
	must(t, err)
	must(t, first.Confirm(ctx, 7))
	must(t, first.Replace(ctx, keep, []byte("first")))
	stale, err := s.stat(ctx, keep)
	must(t, err)

	second, reserved, err := s.Lock(ctx, dir, func() { _ = first.Close() })
	must(t, err)
	defer second.Close()
	if reserved != 7 {
		t.Errorf("reserved = %d, want 7", reserved)
	}
	must(t, second.Replace(ctx, keep, []byte("second")))
	for i, err := range []error{first.Confirm(ctx, 8), first.Replace(ctx, keep, []byte("late")), first.Close()} {
		if !errors.Is(err, backup.ErrLockLost) {
			t.Errorf("call %d by the former holder = %v, want ErrLockLost", i, err)
		}
	}
	if err := s.put(ctx, keep, []byte("delayed"), stale.ETag); !errors.Is(err, fs.ErrExist) || string(read(t, s.Bucket, keep)) != "second" {
		t.Errorf("a delayed write was not rejected: %v", err)
	}
}

func (s *store) testIgnoredConditions(t *testing.T) {
	s.proxy(t, func(r *http.Request) fault {
		r.Header.Del("If-None-Match")
		return forward
	})
	if _, _, err := newBucket(t).Lock(t.Context(), "s3://backups/ignored", nil); !strings.Contains(fmt.Sprint(err), "ignores conditional") {
		t.Errorf("Lock = %v, want an error about ignored conditional writes", err)
	}
}
