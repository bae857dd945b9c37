// Bound is a minimal replicated log with three replicas, which serves as the baseline for the Raft libraries. It is not a usable
// system: it has a fixed leader, and no terms, elections or recovery.
//
// The leader batches all pending commands into one record, and sends it to both followers before writing and fsyncing it. Once a
// quorum has fsynced a record, its commands are applied and acknowledged. The leader sends the next record only after its own
// fsync, so with few clients a system that pipelines can be faster.
package main

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strconv"

	"github.com/connectraft/connect/bench/state"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
)

func main() { trial.Main(open) }

type replicas struct {
	leader    *leader
	followers [2]*follower
}

func open(_ context.Context, directory string) (trial.System, error) {
	var logs [3]*log
	for i := range logs {
		var err error
		if logs[i], err = openLog(filepath.Join(directory, strconv.Itoa(i))); err != nil {
			return nil, err
		}
	}
	r := &replicas{leader: newLeader(logs[0])}
	for i := range r.followers {
		records, err := connect()
		if err != nil {
			return nil, err
		}
		r.followers[i] = &follower{log: logs[1+i], conn: records.follower}
		r.leader.followers[i] = records.leader
		r.leader.goroutines.Go(r.followers[i].run)
		r.leader.goroutines.Go(func() { r.leader.receive(1 + i) })
	}
	reads, err := connect()
	if err != nil {
		return nil, err
	}
	r.leader.reads.conn = reads.leader
	r.leader.goroutines.Go(func() { echo(reads.follower) })
	r.leader.goroutines.Go(r.leader.reads.run)
	r.leader.goroutines.Go(r.leader.run)
	return r, nil
}

func (r *replicas) Dial(context.Context, int) (load.Conn, error) {
	return &trial.Caller{Do: func(_ context.Context, request load.Request) error {
		if request.IsRead {
			r.leader.reads.confirm()
			r.leader.state.Get(request.Key)
			return nil
		}
		r.leader.write(state.Command(request))
		return nil
	}}, nil
}

func (r *replicas) Check(ctx context.Context, written uint64) error {
	return state.Compare(ctx, written, &r.leader.state, &r.followers[0].state, &r.followers[1].state)
}

func (r *replicas) Close() error { return r.leader.close() }

// pair holds both ends of a connection between the leader and a follower.
type pair struct{ leader, follower net.Conn }

func connect() (p pair, err error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return pair{}, err
	}
	defer func() { err = errors.Join(err, listener.Close()) }()
	if p.leader, err = net.Dial("tcp", listener.Addr().String()); err != nil {
		return pair{}, err
	}
	p.follower, err = listener.Accept()
	return p, err
}
