package node

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/connectraft/connect/internal/operate/generation"
	"github.com/connectraft/connect/transport"
)

// A cluster that was restored or recovered has a different generation than a node that is new to it. A
// node without data belongs to no generation yet, so it adopts the generation of a node that it meets.
// If it meets several it adopts the latest, since earlier generations are obsolete. Once the node has
// stored an entry, a vote or a snapshot, its generation is fixed.

var (
	_ transport.Adopter        = handler{}
	_ transport.ClusterHandler = handler{}
)

// openGeneration reads which generation of the cluster the data directory belongs to. The log has locked
// the directory, so no other process can change the generation any more.
func (n *Node) openGeneration() error {
	g, err := generation.Read(n.options.Dir)
	n.generation.Store(&g)
	return err
}

// Generation returns the generation of the cluster that this node's data belongs to. It is "" until the
// cluster is restored from a backup or recovered without its majority. Nodes of other generations are
// refused.
func (n *Node) Generation() string { return string(*n.generation.Load()) }

var errHasData = errors.New("the node has data")

// PeerOfCluster records a peer whose data belongs to another generation of this cluster.
func (h handler) PeerOfCluster(peer uint64, identity string) {
	if cluster, g := generation.Split(identity); cluster == h.node.options.ClusterID {
		h.node.generations.meet(peer, g)
	}
}

// AdoptCluster adopts a later generation of the cluster, unless this node has stored something in its
// present one. The check runs on the log writer, because everything that a node stores goes through it.
func (h handler) AdoptCluster(identity string) bool {
	n := h.node
	cluster, g := generation.Split(identity)
	if cluster != n.options.ClusterID || g <= *n.generation.Load() {
		return false
	}
	err := n.onLog(func() error {
		lostLog := n.renewal.lostLog != nil && n.drive.Ending() != nil // the log's disk may just be mounted late
		if lostLog || len(n.wal().Groups()) > 0 || len(n.snaps.Groups()) > 0 || len(n.snaps.PartialGroups()) > 0 {
			return errHasData
		}
		return generation.Write(n.options.Dir, g)
	})
	switch {
	case err == nil:
		n.generation.Store(&g)
	case !errors.Is(err, errHasData) && !errors.Is(err, ErrClosed):
		n.log.Error("generation of the cluster not written", "generation", g, "err", err)
	}
	return err == nil
}

// peerGenerations records the peers that this node cannot talk to because they belong to another
// generation.
type peerGenerations struct {
	mu sync.Mutex
	of map[uint64]generation.ID // by peer
}

func (l *peerGenerations) meet(peer uint64, g generation.ID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.of == nil {
		l.of = map[uint64]generation.ID{}
	}
	l.of[peer] = g
}

func (l *peerGenerations) forget(peer uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.of, peer)
}

// difference names the peers of another generation, which may be the reason why this node has no leader. It returns "" if there
// are none.
func (l *peerGenerations) difference(own generation.ID) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var latest generation.ID
	for _, g := range l.of {
		latest = max(latest, g)
	}
	peers := slices.DeleteFunc(slices.Sorted(maps.Keys(l.of)), func(id uint64) bool { return l.of[id] != latest })
	switch {
	case len(peers) == 0 || latest == own:
		return ""
	case latest > own:
		return fmt.Sprintf("; the cluster was restored or recovered without this node: its data is of generation %s, that of "+
			"others (%s) of %s", own, listed(peers), latest)
	}
	return fmt.Sprintf("; the data of others (%s) is of generation %s, and that of this node of a later one, %s", listed(peers), latest, own)
}
