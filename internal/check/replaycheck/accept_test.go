package replaycheck

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRollbackAfterComparisonsWithPeers(t *testing.T) {
	type comparison struct{ hasQuorum, isOutvoted bool }
	minority, quorum, outvoted := comparison{false, false}, comparison{true, false}, comparison{true, true}
	for name, c := range map[string]struct {
		comparisons []comparison
		stopsAt     uint64
	}{
		"first member":         {[]comparison{minority}, 0},
		"completed rollout":    {[]comparison{minority, quorum}, 2},
		"last to roll back":    {[]comparison{quorum, minority}, 2},
		"outvoted":             {[]comparison{quorum, outvoted}, 0},
		"no longer outvoted":   {[]comparison{outvoted, quorum}, 2},
		"without a comparison": {nil, 2},
	} {
		t.Run(name, func(t *testing.T) {
			n := &fakeNode{dir: t.TempDir()}
			n.expect(t, 1, "+", 0)
			r := n.open(2)
			h := r.NewHook(1)
			n.apply(h, "+ 7")
			for _, result := range c.comparisons {
				h.SetStanding(result.hasQuorum, result.isOutvoted)
			}
			r.Close()

			n.expect(t, 2, "+ 7", 0)
			n.expect(t, 3, "+ +", 2) // only a rollback is exempt
			n.expect(t, 1, "+ +", c.stopsAt)
		})
	}
}

// expectBoth is like expect. It applies one log to the shard, and then another to group 1.
func (n *fakeNode) expectBoth(t *testing.T, binary uint64, shardLog, log string, wantsStop bool) {
	t.Helper()
	r := n.open(binary)
	defer r.Close()
	stoppedAt := n.apply(r.NewHook(shardGroup), shardLog)
	r.flush(false)

	n.applied.Store(0)
	if stoppedAt += n.apply(r.NewHook(1), log); (stoppedAt != 0) != wantsStop {
		t.Errorf("binary %d stopped at index %d, want a stop: %v", binary, stoppedAt, wantsStop)
	}
}

func TestCrashFixMayChangeTheStateOfOtherGroups(t *testing.T) {
	n := &fakeNode{dir: t.TempDir(), state: new(tally), hasShard: true}
	n.expectBoth(t, 1, "+", "+ !", false)
	n.state = &tally{Votes: 1}
	n.expectBoth(t, 2, "+ +", "+ +", false)
	n.state = &tally{Votes: 2}
	n.expectBoth(t, 3, "+ +", "+ +", true)
}

func TestRollbackOfABinaryThatAnotherGroupHasStopped(t *testing.T) {
	n := &fakeNode{dir: t.TempDir(), hasShard: true}
	n.expectBoth(t, 1, "+", "+", false)
	n.expectBoth(t, 2, "+ 7", "7", true)
	n.expectBoth(t, 1, "+ +", "+ +", false)
}

func TestStoppedRollbackStaysStoppedAlthoughAnotherGroupHasPassed(t *testing.T) {
	n := &fakeNode{dir: t.TempDir(), hasShard: true}
	n.expectBoth(t, 1, "+", "+", false)
	n.expectBoth(t, 2, "+ +", "+ 7", false)
	n.expectBoth(t, 1, "+ +", "+ +", true)
	n.expectBoth(t, 1, "+ +", "+ +", true)
	n.expectBoth(t, 2, "+ +", "+ 7", false)
}

// useZoneData makes the next recorder find a time zone database with this version.
func useZoneData(t *testing.T, version string) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "tzdata.zi"), []byte("# version "+version+"\n# more\n"), 0o600))
	t.Setenv("ZONEINFO", dir)
}

func TestZoneDataIsPartOfTheProgram(t *testing.T) {
	t.Setenv(OverrideVariable, "0000000000000001") // left over from the deployment of this binary
	n := &fakeNode{dir: t.TempDir(), state: &tally{Stamp: 8}}
	useZoneData(t, "2025a")
	n.expect(t, 1, "+", 0)
	useZoneData(t, "2025b")
	n.expect(t, 1, "+ +", 0)

	useZoneData(t, "2026c")
	n.state = &tally{Stamp: 7}
	n.expect(t, 1, "+ +", 2)
	message := n.stop.Message
	if !strings.Contains(message, "from 2025b to 2026c, so set ZONEINFO") || strings.Contains(message, "service version") {
		t.Errorf("got %q, want only the advice for zone data", message)
	}

	useZoneData(t, "2025b")
	n.state = &tally{Stamp: 8}
	n.expect(t, 1, "+ +", 0)

	useZoneData(t, "2026c")
	_, override, _ := strings.Cut(message, OverrideVariable+"=")
	t.Setenv(OverrideVariable, override)
	n.state = &tally{Stamp: 7}
	n.expect(t, 1, "+ +", 0)
}

func TestZoneDataWithoutAVersionIsIdentifiedByItsContent(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "Vancouver")
	for _, source := range []string{dir, file} {
		t.Setenv("ZONEINFO", source)
		versionWith := func(content string) string {
			must(t, os.WriteFile(file, []byte(content), 0o600))
			return zoneDataVersion()
		}
		if a, b, again := versionWith("a"), versionWith("b"), versionWith("a"); a == b || a != again {
			t.Errorf("%s: got the versions %s, %s and %s", source, a, b, again)
		}
	}
}
