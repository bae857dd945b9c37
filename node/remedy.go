package node

import (
	"errors"
	"fmt"

	"github.com/connectraft/connect/internal/vfs"
	"github.com/connectraft/connect/wal"
)

// withOperatorHint adds what to do to an error that the wrong data directory, or wrong permissions in it, have caused. It returns
// other errors unchanged.
func (n *Node) withOperatorHint(err error) error {
	remedy := vfs.Remedy(err, n.options.Dir)
	if e, ok := errors.AsType[*wal.IdentityError](err); ok && e.Found.ClusterID != e.Want.ClusterID {
		remedy = fmt.Sprintf("a cluster cannot be renamed: if id in [cluster] was changed, set it back to %q; "+
			"otherwise start this node on its own data directory", e.Found.ClusterID)
	} else if ok {
		remedy = fmt.Sprintf("check this node's ID and the mounted volume; do not delete the directory, because node %d "+
			"may need it; start each node with its own data directory", e.Found.NodeID)
	}
	if remedy == "" {
		return err
	}
	return fmt.Errorf("%w; %s", err, remedy)
}
