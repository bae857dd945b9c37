package torture

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// fillDisk fills the leader's disk, and keeps it full when the node frees space. It ends when the node
// reports a full log and transfers leadership or, if the others are full too, refuses commands.
func (r *run) fillDisk(ctx context.Context) (string, error) {
	leader, term, err := r.cluster.awaitLeader(ctx)
	if err != nil {
		return "", err
	}
	deadline := time.Now().Add(unavailableMax)
	filled, full, refused := int64(0), false, 0
	for begun := time.Now(); time.Now().Before(deadline) && ctx.Err() == nil; {
		n, err := r.cluster.disks.fill(leader)
		if err != nil {
			return "", err
		}
		filled += n
		refused += r.press(leader)
		full = full || leader.metric(ctx, "connect_log_full") == 1
		if full && refused > 0 && time.Since(begun) > time.Second {
			break
		}
		s, err := leader.status(ctx)
		leads := err == nil && s.Role == "leader" && s.Term == term
		switch {
		case leads:
		case !full && refused == 0:
			return "", notHappened("node %d ceased to lead", leader.id())
		default:
			if _, err := r.awaitWrite(ctx, r.clock.now()); err != nil {
				return "", r.stuck(ctx, "with one disk full", err)
			}
			return fmt.Sprintf("node %d, %d MiB taken, leads no more", leader.id(), filled>>20), nil
		}
	}
	if !full || refused == 0 {
		return "", notHappened("full: %v, refused: %d, after %d bytes", full, refused, filled)
	}
	return fmt.Sprintf("node %d, %d MiB taken, commands refused", leader.id(), filled>>20), nil
}

// press writes large values to use up the log's space, and returns how many were refused with DISKFULL.
func (r *run) press(p *process) (refused int) {
	conn, err := p.dial()
	if err != nil {
		return 0
	}
	defer conn.Close()
	value := strings.Repeat("x", 8<<10)
	for range 32 {
		answer, err := roundTrip(conn, operationTimeout, string(set), "press", value)
		if err != nil {
			return refused
		}
		if strings.HasPrefix(answer.failed, "DISKFULL") {
			refused++
			Sleep(context.Background(), 20*time.Millisecond)
		}
	}
	return refused
}
