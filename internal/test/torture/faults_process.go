package torture

import (
	"context"
	"fmt"
	"os"
	"time"
)

// some draws 1 to count of the nodes.
func (r *run) some(count int) []*process {
	var nodes []*process
	for _, i := range r.random.Perm(len(r.cluster.Nodes))[:1+r.random.IntN(count)] {
		nodes = append(nodes, r.cluster.Nodes[i])
	}
	return nodes
}

// minority is the largest number of nodes without which the cluster serves.
func (r *run) minority() int { return (len(r.cluster.Nodes) - 1) / 2 }

func ids(nodes []*process) string {
	text := "node"
	for _, p := range nodes {
		text += fmt.Sprintf(" %d", p.id())
	}
	return text
}

func (r *run) killOne(ctx context.Context) (string, error) { return r.kill(ctx, r.some(1)) }

func (r *run) killMinority(ctx context.Context) (string, error) {
	nodes := r.some(1)
	for len(nodes) < r.minority() {
		nodes = r.some(r.minority())
	}
	return r.kill(ctx, nodes)
}

func (r *run) killAll(ctx context.Context) (string, error) { return r.kill(ctx, r.cluster.Nodes) }

// kill ends nodes with SIGKILL at the same moment, and restarts them one after the other.
func (r *run) kill(ctx context.Context, nodes []*process) (string, error) {
	r.kills = append(r.kills, r.clock.now())
	kill(nodes...)
	for _, p := range nodes {
		if p.Wait() != -1 {
			return "", notHappened("node %d ended before it was killed", p.id())
		}
	}
	down := r.long(10 * time.Millisecond)
	for _, p := range nodes {
		Sleep(ctx, down/time.Duration(len(nodes)))
		if err := p.start(); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%s, down for %v", ids(nodes), round(down)), nil
}

// killLeader also measures the time to the first write that the others acknowledge.
func (r *run) killLeader(ctx context.Context) (string, error) {
	leader, term, err := r.cluster.awaitLeader(ctx)
	if err != nil {
		return "", err
	}
	leader.stop(os.Kill)
	killed := r.clock.now()
	r.kills = append(r.kills, killed)
	leader.Wait()
	failover, err := r.awaitWrite(ctx, killed)
	if err != nil {
		return "", r.stuck(ctx, "with the leader killed", err)
	}
	r.failovers = append(r.failovers, failover)
	down := r.long(10 * time.Millisecond)
	Sleep(ctx, down)
	return fmt.Sprintf("node %d of term %d, failover %v", leader.id(), term, round(failover)), nil
}

func (r *run) pauseSome(ctx context.Context) (string, error) {
	return r.pause(ctx, r.some(r.minority()), r.long(100*time.Millisecond))
}

func (r *run) pauseAll(ctx context.Context) (string, error) {
	return r.pause(ctx, r.cluster.Nodes, r.long(100*time.Millisecond))
}

func (r *run) pauseLeader(ctx context.Context) (string, error) {
	leader, _, err := r.cluster.awaitLeader(ctx)
	if err != nil {
		return "", err
	}
	return r.pause(ctx, []*process{leader}, r.long(2*electionTimeout))
}

// pause stops nodes with SIGSTOP for d, and then resumes them.
func (r *run) pause(ctx context.Context, nodes []*process, d time.Duration) (string, error) {
	for _, p := range nodes {
		if err := p.Pause(); err != nil {
			return "", notHappened("node %d: %v", p.id(), err)
		}
	}
	Sleep(ctx, d)
	for _, p := range nodes {
		if is, known := stopped(p.PID()); known && !is {
			return "", notHappened("node %d went on", p.id())
		}
		if err := p.Resume(); err != nil {
			return "", notHappened("node %d: %v", p.id(), err)
		}
	}
	return fmt.Sprintf("%s for %v", ids(nodes), round(d)), nil
}

// terminateOne ends a node, the leader half of the time, with SIGTERM, which it must obey.
func (r *run) terminateOne(ctx context.Context) (string, error) {
	p := r.some(1)[0]
	if r.random.IntN(2) == 0 {
		leader, _, err := r.cluster.awaitLeader(ctx)
		if err != nil {
			return "", err
		}
		p = leader
	}
	began := time.Now()
	r.terminate(p)
	took := time.Since(began)
	Sleep(ctx, r.long(10*time.Millisecond))
	return fmt.Sprintf("node %d, ended after %v", p.id(), round(took)), nil
}
