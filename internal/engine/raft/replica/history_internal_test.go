package replica

import (
	"math/rand/v2"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// A history is held against the log that it describes, while random ends of the log are replaced.
func TestHistoryTellsTheTermsOfTheLog(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		log, terms, term := raft.NewMemoryStorage(), history(nil), uint64(1)
		var model []uint64 // the term of entry i+1
		for range 30 {
			term += rng.Uint64N(3)
			model = model[:len(model)-rng.IntN(min(len(model), 4)+1)]
			var entries []*pb.Entry
			for range 1 + rng.IntN(4) {
				if rng.IntN(4) == 0 {
					term++
				}
				model = append(model, term)
				entries = append(entries, &pb.Entry{Index: new(uint64(len(model))), Term: new(term)})
			}
			terms.append(entries)
			if err := log.Append(entries); err != nil {
				t.Fatal(err)
			}
		}
		read := readHistory(log, uint64(len(model)))
		if !slices.Equal(read, terms) || !slices.Equal(decodeHistory(terms.encode()), terms) {
			t.Fatalf("seed %d: noted %v, read %v, decoded %v", seed, terms, read, decodeHistory(terms.encode()))
		}
		for i, want := range model {
			if got := terms.at(uint64(i + 1)); got != want && (got != 0 || len(terms) < historyMax) {
				t.Fatalf("seed %d: entry %d has term %d, want %d", seed, i+1, got, want)
			}
		}
	}
}
