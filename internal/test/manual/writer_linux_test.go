package manual_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

// writer deposits a cent into one new account after another, through the bank's Service.
type writer struct {
	token string
	ctx   context.Context
	stop  func()

	mu           sync.Mutex
	acknowledged []int
}

func (c *cluster) startWriter(t *testing.T) *writer {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	w := &writer{token: strings.TrimSpace(read(t, c.dir+"/admin.token")), ctx: ctx}
	w.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(w.stop)
	running.Go(func() {
		pace := time.Tick(50 * time.Millisecond)
		for account := 0; ctx.Err() == nil; account++ {
			<-pace
			if w.call("deposit", fmt.Sprintf(`{"account": "%d", "cents": 1}`, account), nil) == nil {
				w.mu.Lock()
				w.acknowledged = append(w.acknowledged, account)
				w.mu.Unlock()
			}
		}
	})
	return w
}

func (w *writer) call(command, body string, result any) error {
	return call(unverified, w.token, "POST", "https://bank.default.svc:7301/"+command, body, result)
}

func (w *writer) accounts() []int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.acknowledged
}

// verify waits for another write, unless the writer has stopped. It then reads all acknowledged writes, and returns their number.
func (w *writer) verify(t *testing.T) int {
	t.Helper()
	before := len(w.accounts())
	eventually(t, func() error {
		if w.ctx.Err() == nil && len(w.accounts()) == before {
			return errors.New("no write succeeds")
		}
		return nil
	})
	accounts := w.accounts()
	for _, account := range accounts {
		var cents int
		eventually(t, func() error { return w.call("balance", fmt.Sprintf(`"%d"`, account), &cents) })
		if cents != 1 {
			t.Fatalf("account %d has %d cents, want 1", account, cents)
		}
	}
	return len(accounts)
}

// verifyEffect waits for a transfer, which only an effect can complete.
func (w *writer) verifyEffect(t *testing.T) {
	t.Helper()
	transfer := fmt.Sprintf(`{"id": "1", "from": "%d", "to": "%d", "cents": 1}`, w.accounts()[0], w.accounts()[1])
	eventually(t, func() error { return w.call("send", transfer, nil) })
	eventually(t, func() error {
		var cents int
		if err := w.call("balance", fmt.Sprintf(`"%d"`, w.accounts()[1]), &cents); err != nil || cents == 2 {
			return err
		}
		return fmt.Errorf("the recipient has %d cents, want 2", cents)
	})
}
