package drive

import "testing"

// In each case, members request permits from a leader that was elected at tick 100. The election timeout is 10 ticks.
func TestPermits(t *testing.T) {
	const timeout = 10
	newTable := func() *permitTable { return (&permitTable{}).forLeadership(100) }
	request := func(t *testing.T, p *permitTable, from, since uint64, now int64, spare int, want bool) {
		t.Helper()
		if got := p.request(from, since, now, timeout, spare); got != want {
			t.Errorf("request(member %d, snapshot index %d, tick %d, spare %d) = %v, want %v", from,
				since, now, spare, got, want)
		}
	}
	t.Run("a new leader waits for the holders", func(t *testing.T) {
		p := newTable()
		request(t, p, 2, 0, 109, 1, false)
		p.renew(3, 109, timeout)
		request(t, p, 2, 0, 110, 1, false)
		p.release(3)
		request(t, p, 2, 0, 111, 1, true)
	})
	t.Run("grants are limited to the spare members", func(t *testing.T) {
		p := newTable()
		request(t, p, 2, 0, 110, 2, true)
		request(t, p, 3, 0, 110, 2, true)
		request(t, p, 4, 0, 110, 2, false)
		request(t, p, 2, 0, 111, 2, true) // the response was lost
		p.release(2)
		request(t, p, 4, 0, 112, 2, true)
	})
	t.Run("members restart after writing without a permit", func(t *testing.T) {
		p := newTable()
		for _, id := range []uint64{2, 3, 4} {
			p.renew(id, 110, timeout)
		}
		request(t, p, 2, 0, 112, 1, false)
		request(t, p, 3, 0, 112, 1, false)
		request(t, p, 4, 0, 112, 1, true)
		request(t, p, 2, 0, 113, 1, false)
	})
	t.Run("a permit expires when its holder falls silent", func(t *testing.T) {
		p := newTable()
		request(t, p, 2, 0, 110, 1, true)
		p.renew(2, 115, timeout)
		request(t, p, 3, 0, 144, 1, false)
		request(t, p, 3, 0, 145, 1, true)
		p.renew(2, 146, timeout) // a late renewal, followed by a release
		p.release(2)
		request(t, p, 2, 0, 147, 1, false)
	})
	t.Run("the member with the oldest snapshot has priority", func(t *testing.T) {
		p := newTable()
		request(t, p, 2, 70, 105, 1, false)
		request(t, p, 3, 50, 110, 1, true)
		p.release(3)
		request(t, p, 3, 90, 111, 1, true) // member 2 has stopped requesting
		p.release(3)
		request(t, p, 2, 70, 112, 0, false)
		request(t, p, 3, 90, 113, 1, false)
	})
	t.Run("the leader waits for its followers' snapshots", func(t *testing.T) {
		p := newTable()
		if !p.leaderMustWait(1, 0, 109, timeout) {
			t.Error("a new leader does not wait for existing holders to report")
		}
		request(t, p, 2, 0, 110, 1, true)
		if !p.leaderMustWait(1, 0, 111, timeout) {
			t.Error("the leader does not wait for a follower that writes")
		}
		p.release(2)
		request(t, p, 2, 60, 112, 0, false)
		if p.leaderMustWait(1, 50, 113, timeout) {
			t.Error("the leader waits for a follower with a newer snapshot")
		}
	})
	t.Run("a state machine that hangs is not waited for", func(t *testing.T) {
		p := newTable()
		p.stuckAfter = 50
		request(t, p, 2, 0, 110, 1, true)
		for now := int64(111); now < 170; now++ {
			p.renew(2, now, timeout)
			if waits := p.leaderMustWait(1, 0, now, timeout); waits != (now < 160) {
				t.Errorf("tick %d: leaderMustWait = %v, want true only before tick 160", now, waits)
			}
		}
		request(t, p, 3, 0, 170, 1, true)
		request(t, p, 4, 0, 170, 1, false)
	})
	t.Run("consecutive snapshots are not a hang, even if the release is lost", func(t *testing.T) {
		p := newTable()
		p.stuckAfter = 50
		for now := int64(110); now < 170; now++ {
			if now%20 == 10 {
				request(t, p, 2, uint64(now), now, 1, true)
			}
			p.renew(2, now, timeout)
		}
		request(t, p, 3, 0, 170, 1, false)
	})
	t.Run("a grant in flight still counts after the limit has dropped", func(t *testing.T) {
		p := newTable()
		request(t, p, 2, 0, 110, 2, true)
		request(t, p, 3, 0, 110, 2, true)
		request(t, p, 2, 0, 111, 1, false)
		request(t, p, 4, 0, 112, 2, false)
		request(t, p, 4, 0, 121, 2, true)
	})
	t.Run("a new term discards existing permits", func(t *testing.T) {
		p := newTable()
		request(t, p, 2, 0, 110, 1, true)
		if p.forLeadership(100).held(111) != 1 || p.forLeadership(200).held(201) != 0 {
			t.Error("permits are not scoped to the term that granted them")
		}
	})
}
