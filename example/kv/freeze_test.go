package main

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"
)

// TestFrozenCollectionsAreImmutable writes two frozen states while commands modify, copy and rename their collections.
func TestFrozenCollectionsAreImmutable(t *testing.T) {
	s := newFixedClockStore()
	change := func(round int) {
		for i := range 2000 {
			for _, command := range []string{"hset h %d %d", "zadd z %d %d", "rpush l %d %d", "sadd s %d %d"} {
				runAt(s, recorded, fmt.Sprintf(command, i, i+round))
			}
			if i%100 == 0 {
				for _, command := range []string{"hdel h 7 %d", "zpopmin z", "lpop l", "lset l 3 %d", "srem s 1 %d", "rename s t",
					"sunionstore s t", "copy h g replace", "expire g 1%d", "zremrangebyrank z 0 3"} {
					runAt(s, recorded, strings.ReplaceAll(command, "%d", fmt.Sprint(i)))
				}
			}
		}
	}
	change(0)
	var writing sync.WaitGroup
	for round := range 2 {
		want, write := snapshot(t, s), s.Freeze()
		writing.Go(func() {
			var got bytes.Buffer
			if err := write(&got); err != nil {
				t.Error(err)
			}
			if !bytes.Equal(got.Bytes(), want) {
				t.Errorf("round %d: the snapshot differs from the frozen state", round+1)
			}
		})
		change(round + 1)
	}
	writing.Wait()
}
