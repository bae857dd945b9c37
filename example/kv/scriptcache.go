package main

import (
	"github.com/connectraft/connect/example/kv/internal/script"
	"github.com/connectraft/connect/example/kv/internal/sorted"
)

// Script cache limits. They determine whether a logged EVALSHA finds its script, so they must be equal on all replicas.
const (
	scriptsMax     = 10_000
	scriptBytesMax = 32 << 20
)

// scripts is the replicated LRU cache of scripts for EVALSHA.
type scripts struct {
	byDigest sorted.Map[string, loadedScript]
	byUse    sorted.Map[uint64, string] // digests in LRU order
	uses     uint64                     // use counter; its value may differ between replicas, but the LRU order does not
	bytes    int
}

type loadedScript struct {
	source  string
	lastUse uint64
}

func (s *scripts) source(digest string) (string, bool) {
	loaded, ok := s.byDigest.Get(digest)
	return loaded.source, ok
}

// use adds a script, or makes it the most recently used one.
func (s *scripts) use(digest, source string) {
	s.uses++
	if before, ok := s.byDigest.Set(digest, loadedScript{source, s.uses}); ok {
		s.byUse.Delete(before.lastUse)
		s.bytes -= len(before.source)
	}
	s.byUse.Set(s.uses, digest)
	for s.bytes += len(source); s.byUse.Len() > scriptsMax || s.bytes > scriptBytesMax; {
		_, oldest, _ := s.byUse.PopMin()
		evicted, _ := s.byDigest.Delete(oldest)
		s.bytes -= len(evicted.source)
	}
}

func (s *scripts) frozen() scripts {
	return scripts{byDigest: *s.byDigest.Copy(), byUse: *s.byUse.Copy()}
}

func (s *store) usesScripts() bool { return s.scripts.byUse.Len() > 0 }

// writeScripts writes the number of scripts and their sources, least recently used first.
func (s *store) writeScripts(out *writer) {
	out.uvarint(uint64(s.scripts.byUse.Len()))
	s.scripts.byUse.Scan(func(_ uint64, digest string) bool {
		source, _ := s.scripts.source(digest)
		out.text(source)
		return out.err == nil
	})
}

func (s *store) readScripts(in *reader) {
	for count := in.uvarint(); count > 0 && in.err == nil; count-- {
		source := in.text()
		s.scripts.use(script.Digest(source), source)
	}
}

func (s *store) usesGenerator() bool { return s.generator != 0 }

func (s *store) writeGenerator(out *writer) { out.uvarint(uint64(s.generator)) }

func (s *store) readGenerator(in *reader) { s.generator = script.Generator(in.uvarint()) }
