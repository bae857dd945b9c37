package adminport

import (
	"os"
	"time"

	"github.com/connectraft/connect/node"
)

// status is what /status shows. Scripts read its fields line by line: they keep their names.
type status struct {
	ID            uint64         `json:"id"`
	Cluster       string         `json:"cluster"`
	Generation    string         `json:"generation,omitempty"`
	Role          string         `json:"role"`
	Term          uint64         `json:"term"`
	Leader        uint64         `json:"leader"`
	Commit        uint64         `json:"commit"`
	Applied       uint64         `json:"applied"`
	FirstIndex    uint64         `json:"first_index"`
	LastIndex     uint64         `json:"last_index"`
	SnapshotIndex uint64         `json:"snapshot_index"`
	PID           int            `json:"pid"`
	Version       string         `json:"version"`
	UptimeSeconds int64          `json:"uptime_seconds"`
	NotReady      string         `json:"not_ready,omitempty"`
	Groups        []node.Status  `json:"groups"`
	Members       []memberStatus `json:"members"`
}

type memberStatus struct {
	ID     uint64 `json:"id"`
	Peer   string `json:"peer"`
	Client string `json:"client"`
	Admin  string `json:"admin"`
}

func (a *Port) plainStatus() status {
	group := a.backend.DefaultGroup.Status()
	st := status{
		ID:            a.backend.Config.Node.ID,
		Cluster:       a.backend.Config.Cluster.ID,
		Generation:    a.backend.Node.Generation(),
		Role:          group.Role,
		Term:          group.Term,
		Leader:        group.Leader,
		Commit:        group.Commit,
		Applied:       group.Applied,
		FirstIndex:    group.FirstIndex,
		LastIndex:     group.LastIndex,
		SnapshotIndex: group.SnapshotIndex,
		PID:           os.Getpid(),
		Version:       a.backend.Version,
		UptimeSeconds: int64(time.Since(a.backend.Started).Seconds()),
	}
	if err := a.backend.Ready(0); err != nil {
		st.NotReady = err.Error()
	}
	for _, m := range a.backend.Config.Members {
		st.Members = append(st.Members, memberStatus{m.ID, m.Peer, m.Client, m.Admin})
	}
	for _, g := range a.backend.Node.Groups() {
		st.Groups = append(st.Groups, g.Status())
	}
	return st
}
