package sim

import (
	"strings"

	"github.com/connectraft/connect/wal"
)

// A cluster UUID identifies one history, and a replica ID identifies one log within it. A world has a single oracle, so it may
// have only one UUID at a time.

type logName struct {
	uuid      string
	replicaID uint64
}

// noteCluster records the log's cluster metadata, and checks that no mounted disk has a different UUID.
func (p *process) noteCluster() {
	h := p.h
	if p.node.Retirement() != nil {
		return
	}
	h.uuid = p.node.AdvertisedIdentity().Cluster.UUID
	h.metadata, _ = p.node.WAL().Metadata()
	for _, other := range p.w.hosts {
		if h.uuid != "" && other.uuid != "" && other.uuid != h.uuid {
			p.w.violated("one bootstrap", "node %d has the UUID %s, and node %d has %s", h.id, h.uuid, other.id, other.uuid)
		}
	}
}

// checkSameCluster checks that both ends of an accepted connection have the same UUID. Only probes may cross clusters.
func (p *process) checkSameCluster(q *process) {
	if own, other := p.node.AdvertisedIdentity().Cluster.UUID, q.node.AdvertisedIdentity().Cluster.UUID; own == "" || own != other || p.w != q.w {
		p.w.violated("isolation", "node %d with the UUID %q accepts node %d with %q", p.h.id, own, q.h.id, other)
	}
}

// checkMayStore runs before a log stores Raft state. Its UUID must be durable, and no other log may have used its replica ID.
func (p *process) checkMayStore() {
	h, name := p.h, logName{p.h.uuid, p.node.ID()}
	owner := p.w.logs[name]
	if owner == h.directory {
		return
	}
	if owner != nil {
		p.w.violated("one log", "node %d uses the replica ID %d for a second log", h.id, name.replicaID)
	}
	p.w.logs[name] = h.directory
	stored, _, err := wal.ReadMetadata(wal.InspectOptions{FS: h.disk.Crash(p.w.rng.disk.Uint64()), Dir: walDir})
	isDurable := p.w.plan.config.upgraded || strings.Contains(string(stored), `"uuid":"`+h.uuid)
	if h.uuid == "" || !isDurable {
		p.w.violated("isolation", "node %d stores Raft state before its UUID %q is durable: metadata = %q (%v)", h.id, h.uuid, stored, err)
	}
}

// checkConflict checks that no cluster ID conflict is reported while only one cluster exists, regardless of the release that
// created each directory.
func (p *process) checkConflict() {
	c := p.rejoinNode.Condition()
	if p.w.other == nil && p.node.AdvertisedIdentity().Cluster.UUID != "" && (c.Conflict != "" || len(c.Foreign) > 0) {
		p.w.violated("no conflict", "node %d reports %d nodes of another cluster, and the conflict %q", p.h.id, len(c.Foreign), c.Conflict)
	}
}
