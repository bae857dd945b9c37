package main

import (
	"crypto/sha256"
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
)

// The transcripts cover only small sketches, and not their encoding. The expected counts and digests here come from Redis.
func TestHyperLogLogMatchesRedis(t *testing.T) {
	s, added := newStore(), 0
	for _, want := range []struct {
		elements int
		count    int64
		sum      string // SHA-256 prefix of the bytes after the header
	}{{1000, 1001, "f13c3c41c52555e4"}, {5000, 4985, "9f5e88fe411acc18"}, {100000, 99565, "6a237f278d3e91f0"}} {
		var line strings.Builder
		for ; added < want.elements; added++ {
			line.WriteString(" " + strconv.Itoa(added))
		}
		run(s, "pfadd h"+line.String())
		run(s, "pfadd part:"+strconv.Itoa(added)+line.String())
		sum := sha256.Sum256([]byte(run(s, "get h").(string)[sketchHeaderBytes:]))
		if count := run(s, "pfcount h"); count != want.count || fmt.Sprintf("%x", sum[:8]) != want.sum {
			t.Errorf("got %v and %x, want %+v", count, sum[:8], want)
		}
	}
	if run(s, "pfmerge part:1000 part:5000 part:100000"); run(s, "get part:1000") != run(s, "get h") {
		t.Error("the merged sketches differ from the sketch of all elements")
	}
}

// PFCOUNT must handle malformed sketches, because clients can store any string with SET.
func TestMalformedHyperLogLog(t *testing.T) {
	header := func(form string) string { return sketchMagic + form + strings.Repeat("\x00", 11) }
	corrupt, other := "error: "+errCorruptSketch.Error(), "error: "+errNotSketch.Error()
	for text, want := range map[string]any{
		header("\x01") + "\x7f\xff":                    int64(0),
		header("\x01") + "\x7f\xfe":                    corrupt,
		header("\x01") + "\x7f\xff\x80":                corrupt,
		header("\x01") + "\x7f":                        corrupt,
		header("\x02") + "\x7f\xff":                    other,
		header("\x00") + "\x7f\xff":                    other,
		sketchMagic:                                    other,
		header("\x00") + strings.Repeat("\xff", 12288): int64(math.MaxInt64),
	} {
		s := newStore()
		if run(s, "set h "+text); run(s, "pfcount h") != want {
			t.Errorf("%.24q: got %v, want %v", text, run(s, "pfcount h"), want)
		}
	}
}
