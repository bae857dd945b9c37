package main

import "testing"

// TestVersions checks that a key's version changes with each modification, and only then.
func TestVersions(t *testing.T) {
	s := newFixedClockStore()
	seen := map[uint64]string{s.VersionIn(0, "k"): "nothing"}
	for _, step := range []struct {
		line    string
		changes bool
	}{
		{"set k 1", true}, {"get k", false}, {"incr k", true}, {"expire k 100", true}, {"persist k", false}, // as before EXPIRE
		{"del k", false}, // back to the initial version
		{"sadd k a", true}, {"sadd k a", false}, {"srem k x", false}, {"sadd k b", true}, {"srem k b", true}, {"del k", false},
		{"sadd k a", true}, {"rename k other", false}, {"rename other k", true},
		{"sunionstore k k", true}, {"del k", false},
		{"hset k f 1", true}, {"hset k f 2", true}, {"hdel k x", false}, {"hincrby k f 1", true}, {"del k", false},
		{"rpush k a b a", true}, {"lset k 1 c", true}, {"lrem k 1 a", true}, {"ltrim k 0 0", true}, {"lpop k", false},
		{"zadd k 1 a", true}, {"zadd k 1 a", false}, {"zadd k 2 a", true}, {"zpopmin k", false},
	} {
		before := s.VersionIn(0, "k")
		runAt(s, recorded, step.line)
		version := s.VersionIn(0, "k")
		earlier, isKnown := seen[version]
		if isKnown == step.changes {
			t.Errorf("after %q, version = %d, last seen after %q", step.line, version, earlier)
		}
		if !step.changes && version != before && earlier == "" {
			t.Errorf("%q changes the version", step.line)
		}
		seen[version] = step.line
	}
}

// TestVersionsInSnapshots checks that key versions survive a restore, so that all replicas evaluate WATCH alike.
func TestVersionsInSnapshots(t *testing.T) {
	s, restored := newFixedClockStore(), newFixedClockStore()
	for _, line := range []string{"sadd k a b", "srem k a", "hset h f 1", "expire h 100", "set s x", "rpush l a"} {
		runAt(s, recorded, line)
	}
	restore(t, restored, s)
	for _, key := range []string{"k", "h", "s", "l", "none"} {
		if s.VersionIn(0, key) != restored.VersionIn(0, key) {
			t.Errorf("the version of %s changed after a restore", key)
		}
	}
}
