package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// scans has how to add an element to what a scan goes through, and how to remove it.
var scans = []struct{ scan, add, remove string }{
	{"scan", "set e:%d x", "del e:%d"},
	{"hscan h", "hset h e:%d x", "hdel h e:%d"},
	{"sscan s", "sadd s e:%d", "srem s e:%d"},
	{"zscan z", "zadd z 1 e:%d", "zrem z e:%d"},
}

// TestScanReturnsWhatStays scans while elements come and go. Those that are there all the time are returned, however
// many others were removed, and the scan ends.
func TestScanReturnsWhatStays(t *testing.T) {
	t.Parallel()
	for _, of := range scans {
		t.Run(of.scan, func(t *testing.T) {
			for seed := range fulltest.Count[uint64](5, 50) {
				r := rand.New(rand.NewPCG(seed, 0))
				s, now := standing(), recorded
				for i := range 600 {
					runAt(s, now, fmt.Sprintf(of.add, 3*i/2)) // 0 1 3 4 6 7 ...
				}
				returned, cursor, pages := map[string]bool{}, "0", 0
				for pages == 0 || cursor != "0" {
					if pages++; pages > 1000 {
						t.Fatalf("seed %d: the scan does not end", seed)
					}
					cursor = scanPage(s, fmt.Sprintf("%s %s count %d", of.scan, cursor, 1+r.IntN(30)), returned)
					for range r.IntN(40) {
						command := []string{of.add, of.remove}[r.IntN(2)]
						runAt(s, now, fmt.Sprintf(command, 3*r.IntN(300)+1))
					}
					now = now.Add(time.Duration(r.IntN(8)) * time.Minute)
				}
				for i := range 300 {
					if element := fmt.Sprintf("e:%d", 3*i); !returned[element] {
						t.Fatalf("seed %d: %s was there all the time and is not returned", seed, element)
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

// TestScanWithoutChanges returns every key once.
func TestScanWithoutChanges(t *testing.T) {
	s, returned := standing(), 0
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
		t.Errorf("%d keys are returned of 999", returned)
	}
}

// TestCursorsOfOthers takes cursors that the store has never given, or long ago.
func TestCursorsOfOthers(t *testing.T) {
	s := standing()
	for i := range 100 {
		runAt(s, recorded, fmt.Sprintf("set key:%d x", i))
	}
	old := scanPage(s, "scan 0 count 50", map[string]bool{})
	runAt(s, recorded.Add(time.Hour), "del key:1 key:10 key:11")
	page := map[string]bool{}
	if scanPage(s, "scan "+old+" count 50", page); len(page) != 97 {
		t.Errorf("after an hour the scan does not begin again: %d keys", len(page))
	}
	for _, cursor := range []string{"1", "18446744073709551615", "9223372036854775807"} {
		if got := fmt.Sprint(run(s, "scan "+cursor)); strings.HasPrefix(got, "error") {
			t.Errorf("cursor %s: %s", cursor, got)
		}
	}
}

func TestMatchesTakesNoTime(t *testing.T) {
	if matches(strings.Repeat("a*", 100)+"b", strings.Repeat("a", 10_000)) {
		t.Error("it matches")
	}
}
