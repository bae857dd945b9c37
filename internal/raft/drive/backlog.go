package drive

import pb "go.etcd.io/raft/v3/raftpb"

// dropsAppend reports whether a follower ignores m because its log is stalled and enough entries already wait for it.
//
// Raft's flow control does not bound those: its window is per group, and a leader that probes a follower repeats the append
// after every heartbeat response. Each copy stays in memory until its response is sent, which waits for the log. To raft an
// ignored append is a lost message, which the leader sends again.
func (n *Node) dropsAppend(m *pb.Message) bool {
	if m.GetType() != pb.MsgApp {
		return false
	}
	d := &n.Disk
	if d.received.Load() > n.InflightBytes && (d.Stopped() || d.syncing.Load() > int64(n.Tick)) {
		return true
	}
	bytes := 0
	for _, e := range m.GetEntries() {
		bytes += len(e.GetData())
	}
	d.received.Add(int64(bytes))
	return false
}
