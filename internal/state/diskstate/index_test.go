package diskstate_test

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/test/fulltest"
	sm "github.com/connectraft/connect/statemachine"
)

type person struct {
	ID    int
	Email string
	// Teams is changed in place.
	Teams []int
}

type directory struct {
	People  sm.Table[int, person]
	Indexes sm.Indexes
}

func people(s *directory) *sm.Table[int, person] { return &s.People }

func (s *directory) Retain(owns func(string) bool) {
	s.People.DeleteFunc(func(id int, _ person) bool { return !owns(fmt.Sprint(id)) })
}

func emailKey(p person) sm.Key {
	if p.Email == "" {
		return ""
	}
	return sm.NewKey(p.Email)
}

func teamKey(p person) sm.Key { return sm.NewKey(p.Teams[0], p.Teams[1]) }

// directoryIndexes has an index from the start, one that is added to a table with duplicates, and one that is added and removed.
var directoryIndexes = []struct {
	*sm.IndexOf[*directory, int, person]
	key func(person) sm.Key
}{
	{sm.Index("team", people, teamKey), teamKey},
	{sm.Index("email", people, emailKey).UniquePerShard().Since(2), emailKey},
	{sm.Index("team2", people, teamKey).Since(2).Until(3), teamKey},
}

var editDirectory = sm.Write("edit", func(s *directory, meta sm.Meta, seed uint64) (int, error) {
	r := rand.New(rand.NewPCG(seed, 0))
	for range 1 + r.IntN(20) {
		id := r.IntN(1500) - 100
		p, exists := s.People.Get(id)
		switch r.IntN(6) {
		case 0:
			s.People.Delete(id)
			continue
		case 1:
			if exists {
				p.Teams[0] = r.IntN(3)
				break
			}
			fallthrough
		default:
			p = person{id, []string{"", fmt.Sprint("a b", r.IntN(50_000))}[min(r.IntN(9), 1)], []int{r.IntN(3), r.IntN(3)}}
		}
		if err := s.People.Put(id, p); err != nil {
			return 0, err
		}
	}
	if seed%500 == 0 { // a replaced table must be indexed again
		previous := s.People
		s.People = sm.Table[int, person]{}
		for id, p := range previous.From(0) {
			_ = s.People.Put(id, p)
		}
	}
	if seed%4 == 0 {
		return 0, errRejected
	}
	return s.People.Len(), nil
})

var removeDuplicates = sm.Write("deduplicate", func(s *directory, _ sm.Meta, _ bool) (removed int, _ error) {
	seen := map[string]bool{}
	for id, p := range s.People.All() {
		if p.Email != "" && seen[p.Email] {
			s.People.Delete(id)
			removed++
		}
		seen[p.Email] = true
	}
	return removed, nil
})

// compareIndex compares each kind of query with a full scan.
var compareIndex = sm.Read("compare", func(s *directory, i int) (bool, error) {
	index := directoryIndexes[i]
	var want []person
	for _, p := range s.People.All() {
		if index.key(p) != "" {
			want = append(want, p)
		}
	}
	slices.SortStableFunc(want, func(a, b person) int { return cmp.Compare(index.key(a), index.key(b)) })
	equal := func(a, b []person) bool { return fmt.Sprint(a) == fmt.Sprint(b) }
	all, err := index.List(s, "")
	if err != nil || len(want) == 0 {
		return len(all) == 0, err
	}
	isEqual, middle := equal(all, want), index.key(want[len(want)/2])
	first, _, _ := index.Get(s, middle)
	tail := want[slices.IndexFunc(want, func(p person) bool { return index.key(p) == middle }):]
	isEqual = isEqual && first.ID == tail[0].ID
	for _, isBackward := range []bool{false, true} {
		var paged, ranged []person
		for paging := (sm.Paging{Limit: 70, Backward: isBackward}); ; {
			page := must(index.PageRange(s, middle, sm.Key("").End(), paging))
			paged, paging.Cursor = append(paged, page.Rows...), page.Next
			if page.Next == "" {
				break
			}
		}
		scan := index.Range
		if isBackward {
			scan = index.RangeBackward
			slices.Reverse(tail)
		}
		for _, p := range must(scan(s, middle, sm.Key("").End())) {
			ranged = append(ranged, p)
		}
		isEqual = isEqual && equal(paged, tail) && equal(ranged, tail)
	}
	return isEqual, nil
})

func newDirectory() sm.Machine {
	declared := []sm.On[*directory]{editDirectory, removeDuplicates, compareIndex, sm.Atomic[*directory]()}
	for _, index := range directoryIndexes {
		declared = append(declared, index.IndexOf)
	}
	return must(sm.NewMachine(func() *directory { return new(directory) }, declared...))
}

// A replica in memory and one on disk must stay identical through rollbacks, restarts, restores and a split.
func TestIndexesMatchAFullScan(t *testing.T) {
	fulltest.Only(t)
	for seed := range uint64(2) {
		r, dir := rand.New(rand.NewPCG(seed, 6)), t.TempDir()
		memory, disk := newDirectory(), open(t, newDirectory(), dir, diskstate.Options{NoSync: true})
		meta := sm.Meta{Time: time.Unix(1, 0), Version: 1}
		apply := func(command []byte) {
			meta.Index++
			if !bytes.Equal(must(memory.Apply(meta, command)), must(disk.Apply(meta, command))) {
				t.Fatalf("seed %d, index %d: the responses differ", seed, meta.Index)
			}
		}
		compared, incomplete := map[int]int{}, map[int]int{}
		for step := range 300 {
			switch step {
			case 120, 240:
				meta.Version++
				apply(contract.Upgrade(meta.Version))
			case 241: // an index is removed even while builds are suspended
				apply(typed.SuspendingTick())
			case 160:
				if builds := memory.(typed.Machine).IndexBuilds(); len(builds) != 1 || builds[0].Duplicates == 0 {
					t.Fatalf("seed %d: IndexBuilds() = %+v, want one with duplicates", seed, builds)
				}
				apply(must(removeDuplicates.With(true)).Command)
			case 200:
				owns := func(key string) bool { return shard.Slot(key)%3 > 0 }
				check(t, errors.Join(shard.Retain(memory, owns), shard.Retain(disk.Unwrap(), owns)))
			}
			apply(must(editDirectory.With(r.Uint64())).Command)
			if followsUpgrade := step >= 120 && step%120 < 3; step%20 != 0 && !followsUpgrade {
				continue
			}

			snapshot := written(t, memory.Snapshot)
			if !bytes.Equal(snapshot, written(t, disk.Snapshot)) {
				t.Fatalf("seed %d, step %d: the states differ", seed, step)
			}
			memory = newDirectory()
			check(t, errors.Join(memory.Restore(bytes.NewReader(snapshot)), disk.Commit(nil), disk.Close()))
			disk = open(t, newDirectory(), dir, diskstate.Options{NoSync: true})
			for _, m := range []sm.Machine{memory, disk} {
				typed.As[contract.Versioned](m).SetVersion(meta.Version)
				for i := range directoryIndexes {
					switch isEqual, err := compareIndex.DecodeResponse(must(m.Query(must(compareIndex.With(i)).Command))); {
					case errors.Is(err, sm.ErrIndexing):
						incomplete[i]++
					case err != nil || !isEqual:
						t.Fatalf("seed %d, step %d: index %d differs from a scan; error %v", seed, step, i, err)
					default:
						compared[i]++
					}
				}
			}
		}
		if len(compared) != len(directoryIndexes) || incomplete[1] == 0 || incomplete[2] == 0 {
			t.Errorf("seed %d: the indexes were compared %v times, and incomplete %v times", seed, compared, incomplete)
		}
		if bytes.Contains(written(t, memory.Snapshot), []byte("team2")) {
			t.Errorf("seed %d: the removed index has entries", seed)
		}
	}
}
