package kubestore_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/example/kubestore/kubestore"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

// keys includes prefixes of other keys, and invalid UTF-8.
var keys = []string{"a", "a\x00", "a/", "a/b", "b", "\xff"}

func TestReplicasAgree(t *testing.T) {
	fulltest.Only(t)
	smtest.Declare(t, kubestore.Expire)
	smtest.Check(t, kubestore.New, func(r *rand.Rand) (statemachine.Request, error) {
		key := keys[r.IntN(len(keys))]
		earlier, _ := smtest.Earlier(r, kubestore.Put)
		switch r.IntN(8) {
		case 0:
			return kubestore.Delete.With(kubestore.DeleteArgs{Key: key})
		case 1:
			return kubestore.Compact.With(earlier.Revision)
		case 2:
			return kubestore.List.With(kubestore.ListArgs{From: key, Revision: earlier.Revision, Limit: r.Int64N(3)})
		case 3:
			return kubestore.Changes.With(statemachine.FeedArgs{Limit: 3})
		}
		return kubestore.Put.With(kubestore.PutArgs{Key: key, Value: key, IfRevision: earlier.Revision * r.Int64N(2), TTL: r.Int64N(3)})
	})
}

func call[A, R any](t *testing.T, s *smtest.Service, command *statemachine.Command[*kubestore.State, A, R], args A) R {
	t.Helper()
	result, err := command.Call(t.Context(), s, args)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

type contents map[string]kubestore.Record

func listAll(t *testing.T, s *smtest.Service, revision int64) (all contents, pages int) {
	t.Helper()
	all = contents{}
	for from := "\x00"; from != ""; pages++ {
		page := call(t, s, kubestore.List, kubestore.ListArgs{From: from, Revision: revision})
		for _, item := range page.Items {
			all[item.Key] = item.Record
		}
		from = page.Next
	}
	return all, pages
}

// Reads at past revisions and change events must match a model that keeps a copy of the store for each revision.
func TestHistoryMatchesModel(t *testing.T) {
	s := smtest.NewService(t, kubestore.New, kubestore.Declarations...)
	r := rand.New(rand.NewPCG(1, 2))
	model, compacted := []contents{1: {}}, int64(1)
	for revision := int64(2); revision < 2000; revision++ {
		key, next := keys[r.IntN(len(keys))], maps.Clone(model[revision-1])
		old := next[key]
		if call(t, s, kubestore.Put, kubestore.PutArgs{Key: key, IfRevision: old.Modified + 1}).OK ||
			call(t, s, kubestore.Delete, kubestore.DeleteArgs{Key: key, IfRevision: old.Modified + 1}).OK {
			t.Fatalf("a write of %q ignored its condition", key)
		}
		record := kubestore.Record{Value: fmt.Sprint(revision), Created: old.Created, Modified: revision, Version: old.Version + 1}
		if !old.Exists() {
			record.Created = revision
		}
		if old.Exists() && r.IntN(3) == 0 {
			call(t, s, kubestore.Delete, kubestore.DeleteArgs{Key: key, IfRevision: old.Modified})
			record = kubestore.Record{Modified: revision}
			delete(next, key)
		} else {
			call(t, s, kubestore.Put, kubestore.PutArgs{Key: key, Value: record.Value, IfRevision: old.Modified})
			next[key] = record
		}
		model = append(model, next)
		events := call(t, s, kubestore.Changes.Command, kubestore.After(revision-1)).Events
		if want := (kubestore.Change{Key: key, Old: old, New: record}); len(events) != 1 || events[0].Data != want {
			t.Fatalf("changes = %v, want %v", events, want)
		}
		past := compacted + r.Int64N(revision-compacted+1)
		if r.IntN(50) == 0 {
			compacted = call(t, s, kubestore.Compact, past).Compacted
		}
		if got, _ := listAll(t, s, past); !maps.Equal(got, model[past]) {
			t.Fatalf("revision %d = %v, want %v", past, got, model[past])
		}
	}
	for revision, want := range map[int64]error{compacted - 1: kubestore.ErrCompacted, 2000: kubestore.ErrFuture} {
		if _, err := kubestore.List.Call(t.Context(), s, kubestore.ListArgs{Revision: revision}); !errors.Is(err, want) {
			t.Errorf("list at revision %d: %v, want %v", revision, err, want)
		}
	}
}

func TestUpdateReplacesTTL(t *testing.T) {
	s := smtest.NewService(t, kubestore.New, kubestore.Declarations...)
	for key, ttl := range map[string]int64{"expired": 5, "extended": 20, "permanent": 0} {
		created := call(t, s, kubestore.Put, kubestore.PutArgs{Key: key, TTL: 1})
		call(t, s, kubestore.Put, kubestore.PutArgs{Key: key, IfRevision: created.Revision, TTL: ttl})
	}
	s.Advance(10 * time.Second)
	events := call(t, s, kubestore.Changes.Command, kubestore.After(7)).Events
	if len(events) != 1 || events[0].Data.Key != "expired" || events[0].Data.New.Exists() {
		t.Errorf("changes = %v, want one deletion", events)
	}
}

func TestWorkIsBounded(t *testing.T) {
	for count, size := range map[int]int{2500: 1, 100: 30_000} {
		s := smtest.NewService(t, kubestore.New, kubestore.Declarations...)
		for i := range count {
			call(t, s, kubestore.Put, kubestore.PutArgs{Key: fmt.Sprint(i), Value: strings.Repeat("x", size), TTL: 1})
		}
		if all, pages := listAll(t, s, 0); len(all) != count || pages != 3 {
			t.Errorf("listed %d keys in %d pages, want %d in 3", len(all), pages, count)
		}
		s.Advance(time.Minute)
		last, steps := int64(2*count+1), 1
		for call(t, s, kubestore.Compact, last).Compacted < last {
			steps++
		}
		if _, pages := listAll(t, s, 0); steps < 5 || pages != 1 {
			t.Errorf("compaction took %d steps and left %d pages of tombstones, want at least 5 steps and 0 pages", steps, pages-1)
		}
		if _, err := kubestore.Changes.Call(t.Context(), s, kubestore.After(1)); !errors.Is(err, statemachine.ErrTrimmed) {
			t.Errorf("Changes after a compacted revision = %v, want ErrTrimmed", err)
		}
	}
}
