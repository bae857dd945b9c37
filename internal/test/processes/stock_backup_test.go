package processes_test

import (
	"maps"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/stock/stock"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// A backup of an on-disk state contains every write that was acknowledged before it.
func TestRestoreStateOnDisk(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	o := proctest.NewOperator(t, "../../../cmd/connect")
	c := proctest.New(t, stockBinary(t), 3, "")
	c.StartAll()
	c.Ready()
	b := startBuyers(t, 4, c.Nodes)
	counted := func() map[string]int64 {
		b.mu.Lock()
		defer b.mu.Unlock()
		return maps.Clone(b.counted)
	}
	file := filepath.Join(c.Dir, "stock.backup")
	var before map[string]int64
	for range 2 { // the second backup must not reuse the first one's snapshot
		last := b.acknowledged()
		c.Await("the clients make progress", func() bool { return b.acknowledged() > last+100 })
		before = counted()
		o.Run("backup --output", file, "--config", c.Config)
	}
	after := b.stop()

	c.Restore(o, file)
	cl, err := client.Open(client.Options{Addresses: []string{c.Nodes[0].Client, c.Nodes[1].Client}, Timeout: waittest.Timeout})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for item, least := range before {
		if got, err := stock.Count.Call(t.Context(), cl, item); err != nil || got < least || got > after[item] {
			t.Errorf("count = %d for %s, %v; want %d to %d", got, item, err, least, after[item])
		}
	}
}
