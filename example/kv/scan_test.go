package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// scans lists each scan command, with the commands that add and remove one of its elements.
var scans = []struct{ scan, add, remove string }{
	{"scan", "set e:%d x", "del e:%d"},
	{"hscan h", "hset h e:%d x", "hdel h e:%d"},
	{"sscan s", "sadd s e:%d", "srem s e:%d"},
	{"zscan z", "zadd z 1 e:%d", "zrem z e:%d"},
}

// TestScanReturnsStableElements scans while elements are added and removed. The scan must terminate, and return every element that was
// present throughout.
func TestScanReturnsStableElements(t *testing.T) {
	t.Parallel()
	for _, kind := range scans {
		t.Run(kind.scan, func(t *testing.T) {
			for seed := range fulltest.Count[uint64](5, 50) {
				r := rand.New(rand.NewPCG(seed, 0))
				s, now := newFixedClockStore(), recorded
				for i := range 600 {
					runAt(s, now, fmt.Sprintf(kind.add, 3*i/2)) // 0 1 3 4 6 7 ...
				}
				returned, cursor, pages := map[string]bool{}, "0", 0
				for pages == 0 || cursor != "0" {
					if pages++; pages > 1000 {
						t.Fatalf("seed %d: the scan did not terminate", seed)
					}
					cursor = scanPage(s, fmt.Sprintf("%s %s count %d", kind.scan, cursor, 1+r.IntN(30)), returned)
					for range r.IntN(40) {
						command := []string{kind.add, kind.remove}[r.IntN(2)]
						runAt(s, now, fmt.Sprintf(command, 3*r.IntN(300)+1))
					}
					now = now.Add(time.Duration(r.IntN(8)) * time.Minute)
				}
				for i := range 300 {
					if element := fmt.Sprintf("e:%d", 3*i); !returned[element] {
						t.Fatalf("seed %d: %s was present throughout, but was not returned", seed, element)
					}
				}
			}
		})
	}
}

// scanPage adds the elements of a page to those that were returned, and returns the next cursor.
func scanPage(s *store, line string, returned map[string]bool) (cursor string) {
	page := run(s, line).([]any)
	for _, element := range page[1].([]any) {
		returned[element.(string)] = true
	}
	return page[0].(string)
}

// TestScanWithoutChanges checks that every key is returned once.
func TestScanWithoutChanges(t *testing.T) {
	s, returned := newFixedClockStore(), 0
	for i := range 1000 {
		run(s, fmt.Sprintf("set key:%d x", i))
	}
	run(s, "del key:7")
	for cursor := "0"; cursor != "0" || returned == 0; {
		page := map[string]bool{}
		cursor = scanPage(s, "scan "+cursor, page)
		returned += len(page)
	}
	if returned != 999 {
		t.Errorf("the scan returned %d keys, want 999", returned)
	}
}

// TestScanWithUnknownCursor uses cursors that have expired or that the store never issued.
func TestScanWithUnknownCursor(t *testing.T) {
	s := newFixedClockStore()
	for i := range 100 {
		runAt(s, recorded, fmt.Sprintf("set key:%d x", i))
	}
	old := scanPage(s, "scan 0 count 50", map[string]bool{})
	runAt(s, recorded.Add(time.Hour), "del key:1 key:10 key:11")
	page := map[string]bool{}
	if scanPage(s, "scan "+old+" count 50", page); len(page) != 97 {
		t.Errorf("an expired cursor returned %d keys, want a restarted scan with 97", len(page))
	}
	for _, cursor := range []string{"1", "18446744073709551615", "9223372036854775807"} {
		if got := fmt.Sprint(run(s, "scan "+cursor)); strings.HasPrefix(got, "error") {
			t.Errorf("cursor %s: %s", cursor, got)
		}
	}
}

func TestMatchesAvoidsExponentialBacktracking(t *testing.T) {
	if matches(strings.Repeat("a*", 100)+"b", strings.Repeat("a", 10_000)) {
		t.Error("matches = true, want false")
	}
}
