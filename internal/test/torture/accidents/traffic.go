package accidents

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/test/torture"
)

// traffic is the clients of a round. Each writes keys of its own, each key once, and notes what was
// acknowledged. Its methods may be called from any goroutine.
type traffic struct {
	began   time.Time
	stop    context.CancelFunc
	clients sync.WaitGroup

	mu struct {
		sync.Mutex
		addresses []string // of the nodes
		writes    map[uint64][]write
	}
}

// write is one write of a client, acknowledged or not.
type write struct {
	key, value   string
	acknowledged bool
	at           time.Duration // of the answer, since the beginning of the round
	by           string        // the address that gave it
}

const (
	clientsPerGroup = 2
	batchMax        = 8               // commands that a client sends at a time
	answerMax       = 3 * time.Second // above the request_timeout of the cluster
	writesMax       = 800             // for each client; after that it slows down, so that a long round stays small
)

// startTraffic begins to write to the groups.
func startTraffic(ctx context.Context, began time.Time, seed uint64, groups []uint64, members []*machine) *traffic {
	ctx, stop := context.WithCancel(ctx)
	t := &traffic{began: began, stop: stop}
	t.mu.writes = map[uint64][]write{}
	t.setMembers(members)
	for _, group := range groups {
		for client := range clientsPerGroup {
			random := rand.New(rand.NewPCG(seed, group<<8|uint64(client)))
			prefix := fmt.Sprintf("g%dc%d-", group, client)
			t.clients.Go(func() { t.client(ctx, group, prefix, random) })
		}
	}
	return t
}

// setMembers tells the clients where the nodes are.
func (t *traffic) setMembers(members []*machine) {
	var addresses []string
	for _, m := range members {
		addresses = append(addresses, m.Client)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.addresses = addresses
}

// end stops the clients and waits for them.
func (t *traffic) end() {
	t.stop()
	t.clients.Wait()
}

// client writes through one node after the other.
func (t *traffic) client(ctx context.Context, group uint64, prefix string, random *rand.Rand) {
	next := 0
	for torture.Sleep(ctx, time.Duration(1+random.IntN(20))*time.Millisecond) {
		address := t.address(random)
		c, err := dial(address, group, time.Second)
		if err != nil {
			continue
		}
		stop := context.AfterFunc(ctx, func() { _ = c.Close() }) // ends what waits for an answer
		for err == nil && ctx.Err() == nil {
			var batch []write
			var commands [][]string
			for range 1 + random.IntN(batchMax) {
				w := write{key: fmt.Sprint(prefix, next), by: address}
				w.value = w.key + strings.Repeat("x", 50+random.IntN(300))
				next++
				batch, commands = append(batch, w), append(commands, []string{"set", w.key, w.value})
			}
			var answers []any
			answers, err = pipeline(c, answerMax, commands...)
			t.note(group, batch, answers)
			calm := time.Duration(4+random.IntN(9)) * time.Millisecond
			if next > writesMax {
				calm = 200 * time.Millisecond
			}
			torture.Sleep(ctx, calm)
		}
		stop()
		_ = c.Close()
	}
}

func (t *traffic) address(random *rand.Rand) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.addresses[random.IntN(len(t.mu.addresses))]
}

// note records writes with their answers, of which there may be fewer.
func (t *traffic) note(group uint64, batch []write, answers []any) {
	at := time.Since(t.began)
	for i := range batch {
		batch[i].at = at
		batch[i].acknowledged = i < len(answers) && answers[i] == "OK"
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.writes[group] = append(t.mu.writes[group], batch...)
}

// writes returns the recorded writes of a group.
func (t *traffic) writes(group uint64) []write {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.mu.writes[group])
}

// acknowledged counts the acknowledged writes of all groups.
func (t *traffic) acknowledged() (count int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, writes := range t.mu.writes {
		for _, w := range writes {
			if w.acknowledged {
				count++
			}
		}
	}
	return count
}
