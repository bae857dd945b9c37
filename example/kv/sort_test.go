package main

import (
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
)

func TestSortWritesOnlyWithStore(t *testing.T) {
	for words, isRead := range map[*[]string]bool{
		{"sort", "l"}: true, {"sort", "l", "get", "store", "alpha"}: true, {"sort", "l", "store"}: true,
		{"sort", "l", "STORE", "m"}: false, {"sort", "l", "by", "store", "store", "m", "desc"}: false,
	} {
		if c, _, err := commands.resolve(*words); err != nil || c.isRead != isRead {
			t.Errorf("resolve(%q) = %+v, %v; want a write only with a STORE destination", *words, c, err)
		}
	}
	s := newStore()
	run(s, "rpush l 2 1")
	before := snapshot(t, s)
	if _, err := s.Query(server.NewCommand("sort", "l", "store", "m")); err == nil || !slices.Equal(before, snapshot(t, s)) {
		t.Errorf("read with STORE: error = %v, want an error and an unchanged state", err)
	}
}

func TestSortKeysIncludeDestination(t *testing.T) {
	withStreamClients(t, func(_ *servertest.Cluster, start func(int, string) *streamClient) {
		start(0, "command getkeys sort l get store; command getkeys sort l store m by store store n").expect("*1 $1 l *2 $1 l $1 n")
	})
}
