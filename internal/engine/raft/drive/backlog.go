package drive

import pb "go.etcd.io/raft/v3/raftpb"

// admitMessage reports whether m may be passed to raft, and adds its entries to the WAL backlog if so. A follower drops a
// MsgApp if its WAL is stalled and the backlog exceeds InflightBytes.
//
// Raft's flow control does not bound the backlog: its window is per group, and a leader that probes a follower repeats the append
// after every heartbeat response. Each copy stays in memory until its response is sent, which waits for the log. To raft an
// ignored append is a lost message, which the leader sends again.
func (n *Node) admitMessage(m *pb.Message) bool {
	if m.GetType() != pb.MsgApp {
		return true
	}
	if n.DropsAppends() {
		return false
	}
	bytes := 0
	for _, e := range m.GetEntries() {
		bytes += len(e.GetData())
	}
	n.Disk.bytesReceivedSinceWrite.Add(int64(bytes))
	return true
}

// DropsAppends reports whether the node currently drops every MsgApp.
func (n *Node) DropsAppends() bool {
	d := &n.Disk
	isStalled := d.IsWaitingForSpace() || d.syncing.Load() > int64(n.Tick)
	return isStalled && d.bytesReceivedSinceWrite.Load() > n.InflightBytes
}
