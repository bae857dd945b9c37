package everything

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
	"github.com/connectraft/connect/statemachine"
)

// revokeWrites sends writes that fail after changing Maps, an index, timers, an outbox and a feed. The history omits them, so the
// oracles report any change that remains.
func (r *run) revokeWrites() {
	c := r.openClient("ann")
	defer c.Close()
	for i := range 10 * len(accounts) {
		args := ledger.AppendArgs{Account: accounts[i%len(accounts)], ID: fmt.Sprint("revoked-", i)}
		if _, err := ledger.Revoke.Call(r.t.Context(), c, args); !errors.Is(err, ledger.ErrRevoked) {
			r.t.Fatalf("revoke: got %v, want %v", err, ledger.ErrRevoked)
		}
	}
}

// checkIndex compares the index with a full scan of its table.
func (r *run) checkIndex(c *client.Client, dispatches map[string]ledger.Dispatch) {
	for _, account := range accounts {
		var got, want []ledger.Dispatch
		r.await("the index is complete", func() bool {
			var err error
			if got, err = ledger.Indexed.Call(r.t.Context(), c, account); !errors.Is(err, statemachine.ErrIndexing) {
				must(r.t, err)
			}
			return err == nil
		})
		for _, id := range slices.Sorted(maps.Keys(dispatches)) {
			if dispatches[id].Account == account {
				want = append(want, dispatches[id])
			}
		}
		if !slices.Equal(got, want) {
			r.t.Errorf("index returned %d dispatches for account %s, want the same %d as a table scan", len(got), account, len(want))
		}
	}
}

// checkPages compares the pages of the table with a full scan. A shard can hold several accounts, so it is read more than once.
func (r *run) checkPages(c *client.Client, dispatches map[string]ledger.Dispatch) {
	got := map[string]ledger.Dispatch{}
	for i, account := range accounts {
		args := ledger.ListArgs{Account: account, Paging: statemachine.Paging{Backward: i%2 == 1}}
		for hasNext := true; hasNext; hasNext = args.Paging.Cursor != "" {
			page, err := ledger.List.Call(r.t.Context(), c, args)
			must(r.t, err)
			for _, row := range page.Rows {
				got[row.Key] = row.Value
			}
			args.Paging.Cursor = page.Next
		}
	}
	if !maps.Equal(got, dispatches) {
		r.t.Errorf("the pages have %d dispatches, want the same %d as a table scan", len(got), len(dispatches))
	}
}
