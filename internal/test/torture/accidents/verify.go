package accidents

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/test/harness"
)

// verify reads every key of every group from every member, and writes one last key to each group. It reads twice, because an
// unacknowledged write may still take effect after a member was first read.
func (r *round) verify(ctx context.Context) error {
	r.traffic.end()
	var errs []error
	for _, group := range r.groups {
		writes := r.traffic.writes(group)
		seen := make([]bool, len(writes))
		for i, m := range slices.Concat(r.cluster.Nodes, r.cluster.Nodes) {
			values, err := r.read(ctx, m, group, writes)
			if err != nil {
				errs = append(errs, fmt.Errorf("%s (node %d) is ready but does not serve reads of group %d: %w",
					m.name, m.ID, group, err))
				continue
			}
			if i < len(r.cluster.Nodes) {
				errs = append(errs, checkAcknowledged(m, group, writes, values))
			}
			errs = append(errs, checkUnacknowledged(m, group, writes, values, seen))
		}
	}
	return errors.Join(errs...)
}

// read writes through one member, and then reads all keys from it.
func (r *round) read(ctx context.Context, m *machine, group uint64, writes []write) ([]any, error) {
	const limit = 20 * time.Second
	c, err := dial(m.Client, group, limit)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	_, err = pipeline(c, limit, []string{"set", "last", m.name})
	if err != nil && strings.Contains(err.Error(), "-UNKNOWN") {
		// The members are still balancing leadership, and a write during a leader change may have an unknown outcome.
		_, err = pipeline(c, limit, []string{"set", "last", m.name})
	}
	if err != nil {
		return nil, err
	}
	commands := make([][]string, len(writes))
	for i, w := range writes {
		commands[i] = []string{"get", w.key}
	}
	return pipeline(c, limit, commands...)
}

// checkAcknowledged returns an error if a member lacks an acknowledged write.
func checkAcknowledged(m *machine, group uint64, writes []write, values []any) error {
	var lost []string
	acknowledged := 0
	for i, w := range writes {
		if !w.acknowledged {
			continue
		}
		acknowledged++
		if values[i] != w.value {
			lost = append(lost, fmt.Sprintf("%s (%.2f s, by %s)", w.key, w.at.Seconds(), w.by))
		}
	}
	if len(lost) == 0 {
		return nil
	}
	return fmt.Errorf("%s (node %d) lacks %d of %d acknowledged writes of group %d: %s", m.name, m.ID, len(lost),
		acknowledged, group, firstAndLast(lost))
}

// checkUnacknowledged returns an error if a member lacks an unacknowledged write that another member was seen to have.
// It adds this member's writes to seen.
func checkUnacknowledged(m *machine, group uint64, writes []write, values []any, seen []bool) error {
	var keys []string
	for i, w := range writes {
		if !w.acknowledged && values[i] == nil && seen[i] {
			keys = append(keys, w.key)
		}
		seen[i] = seen[i] || values[i] != nil
	}
	if len(keys) == 0 {
		return nil
	}
	return fmt.Errorf("%s (node %d) lacks %d unacknowledged writes of group %d that another member has: %s",
		m.name, m.ID, len(keys), group, firstAndLast(keys))
}

// firstAndLast formats the first and the last item of a list.
func firstAndLast(list []string) string {
	if len(list) < 3 {
		return strings.Join(list, ", ")
	}
	return list[0] + " … " + list[len(list)-1]
}

// walResets counts the members that have reset their WAL. Only a corrupted WAL may be reset: a power failure, a pause or lost
// snapshots do not lose acknowledged data.
func (r *round) walResets(ctx context.Context) (count int, _ error) {
	for _, m := range r.cluster.Nodes {
		s, err := m.status(ctx)
		if err != nil {
			return count, fmt.Errorf("%s (node %d) was ready but does not respond: %w", m.name, m.ID, err)
		}
		if m.incarnation == 0 || m.incarnation == s.Self.Incarnation {
			continue
		}
		if count++; !m.lostData {
			return count, fmt.Errorf("%s (node %d) has reset an intact WAL", m.name, m.ID)
		}
	}
	return count, nil
}

// scan looks for panics and data races in the logs of the nodes.
func (r *round) scan() error {
	var errs []error
	for _, m := range r.cluster.machines {
		lines, err := harness.ScanLog(m.Log)
		errs = append(errs, err)
		for _, line := range lines {
			errs = append(errs, fmt.Errorf("%s logged: %s", m.name, line))
		}
	}
	return errors.Join(errs...)
}
