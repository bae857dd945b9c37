package harness

import (
	"fmt"
	"os"
)

// Member is a [[member]] table of a cluster file. HTTP and ListenPeer are optional.
type Member struct {
	ID                                    uint64
	Peer, Client, Admin, HTTP, ListenPeer string
	Join                                  bool
}

// WriteConfig writes a cluster file that ends with the given TOML tables. It replaces the file atomically, because a node may be
// starting concurrently.
func WriteConfig(path, clusterID string, members []Member, tables string) error {
	b := fmt.Appendf(nil, "[cluster]\nid = %q\n", clusterID)
	for _, m := range members {
		b = fmt.Appendf(b, "[[member]]\nid = %d\npeer = %q\nclient = %q\nadmin = %q\njoin = %t\n",
			m.ID, m.Peer, m.Client, m.Admin, m.Join)
		if m.HTTP != "" {
			b = fmt.Appendf(b, "http = %q\n", m.HTTP)
		}
		if m.ListenPeer != "" {
			b = fmt.Appendf(b, "listen_peer = %q\n", m.ListenPeer)
		}
	}
	if err := os.WriteFile(path+".next", append(b, tables...), 0o644); err != nil {
		return err
	}
	return os.Rename(path+".next", path)
}

// NodeArgs returns the command-line arguments that start a node.
func NodeArgs(configPath string, id uint64, dataDir string) []string {
	return []string{"-config", configPath, "-id", fmt.Sprint(id), "-data", dataDir}
}
