package oidc

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/connectraft/connect/internal/system/async"
)

const (
	refreshDefault = 5 * time.Minute
	// fetchPause is the minimum time between fetches. It is shorter than the login timeout, so a login can wait for the next one.
	fetchPause = time.Second
	// waitersMax limits the logins that wait for a fetch, so that forged tokens cannot occupy all connections of the admin port.
	waitersMax = 16
)

// keyCache holds the provider's signing keys. Unlike oidc.RemoteKeySet, it drops withdrawn keys and limits the rate of fetches.
type keyCache struct {
	provider *provider
	logger   *slog.Logger
	current  atomic.Pointer[keySet]
	wake     chan struct{} // requests an early fetch
	waiters  chan struct{} // semaphore
}

// keySet is the immutable result of a fetch.
type keySet struct {
	keys      map[string]key // by key ID and thumbprint
	startedAt time.Time
	hasFailed bool          // if set, keys are those of the last successful fetch
	replaced  chan struct{} // closed when the next fetch has finished
}

type key struct {
	jose.JSONWebKey
	withdrawn chan struct{} // closed when the provider no longer publishes the key
}

func newKeyCache(p *provider, logger *slog.Logger) *keyCache {
	c := &keyCache{provider: p, logger: logger, wake: make(chan struct{}, 1), waiters: make(chan struct{}, waitersMax)}
	c.current.Store(&keySet{replaced: make(chan struct{})})
	return c
}

// run fetches the keys periodically, on request, and after a failed fetch.
func (c *keyCache) run(ctx context.Context, period time.Duration) {
	for ctx.Err() == nil {
		due := time.After(cmp.Or(period, refreshDefault))
		c.refresh(ctx)
		select {
		case <-time.After(fetchPause):
		case <-ctx.Done():
		}
		if c.current.Load().hasFailed {
			continue
		}
		select {
		case <-due:
		case <-c.wake:
		case <-ctx.Done():
		}
	}
}

// refresh fetches the keys once, and logs the start and the end of an outage.
func (c *keyCache) refresh(ctx context.Context) {
	old, startedAt := c.current.Load(), time.Now()
	keys, err := c.provider.fetchKeys(ctx)
	if err != nil {
		keys = old.keys
		if !old.hasFailed && ctx.Err() == nil {
			c.logger.Warn("failed to fetch OIDC keys; using cached keys until a retry succeeds", "cached", len(keys), "error", err)
		}
	} else {
		if old.hasFailed {
			c.logger.Info("fetched OIDC keys", "keys", len(keys))
		}
		for id, k := range old.keys {
			if _, isPublished := keys[id]; isPublished {
				keys[id] = k // existing grants hold its channel
			} else {
				defer close(k.withdrawn) // after no new login can find the key
			}
		}
	}
	c.current.Store(&keySet{keys: keys, startedAt: startedAt, hasFailed: err != nil, replaced: make(chan struct{})})
	close(old.replaced)
}

// verify checks a token's signature. The key may be new, so a token is rejected only by a fetch that started after it arrived.
func (c *keyCache) verify(ctx context.Context, token *jose.JSONWebSignature) (payload []byte, signer key, _ error) {
	arrivedAt, keyID := time.Now(), token.Signatures[0].Header.KeyID
	for {
		set := c.current.Load()
		for _, k := range set.keys {
			if keyID != "" && keyID != k.KeyID {
				continue
			}
			if payload, err := token.Verify(k.Key); err == nil {
				return payload, k, nil
			}
		}
		if set.hasFailed {
			return nil, key{}, ErrUnavailable
		}
		if set.startedAt.After(arrivedAt) {
			return nil, key{}, errors.New("the signature matches no key of the provider")
		}
		if err := c.awaitFetch(ctx, set); err != nil {
			return nil, key{}, err
		}
	}
}

// awaitFetch requests a fetch, and waits until set is replaced.
func (c *keyCache) awaitFetch(ctx context.Context, set *keySet) error {
	select {
	case c.waiters <- struct{}{}:
		defer func() { <-c.waiters }()
	default:
		return ErrUnavailable
	}
	async.Signal(c.wake)
	select {
	case <-set.replaced:
		return nil
	case <-ctx.Done():
		return ErrUnavailable
	}
}
