package certs

import (
	"context"
	"crypto/tls"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// lookPeriod is how often the files are looked at.
	lookPeriod = 5 * time.Second
	// expirySoon is how long before its end a certificate is warned about, once in expiryPeriod.
	expirySoon   = 30 * 24 * time.Hour
	expiryPeriod = 24 * time.Hour
)

// Keeper has the certificates of a running process, and reads them again when their files change. New connections use
// the new ones; those that are open go on. Its methods are safe for concurrent use.
type Keeper struct {
	files   Files
	name    string
	logger  *slog.Logger
	current atomic.Pointer[Set]

	cancel  context.CancelFunc
	looking sync.WaitGroup

	// Of the goroutine that looks.
	seen   content   // by the last look
	taken  content   // the files that the present certificates were read from
	told   content   // the files that were last logged as unusable
	warned time.Time // of the end of the own certificate
}

// Open reads the certificates and begins to look for changes. name is that of the node. Close ends it.
func Open(files Files, name string, logger *slog.Logger) (*Keeper, error) {
	k, err := newKeeper(files, name, logger)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	k.cancel = cancel
	k.looking.Go(func() { k.run(ctx) })
	return k, nil
}

func newKeeper(files Files, name string, logger *slog.Logger) (*Keeper, error) {
	now, err := files.read()
	if err != nil {
		return nil, err
	}
	set, err := files.parse(now, name)
	if err != nil {
		return nil, err
	}
	k := &Keeper{files: files, name: name, logger: logger, seen: now, taken: now}
	k.current.Store(set)
	return k, nil
}

// Set returns the present certificates.
func (k *Keeper) Set() *Set { return k.current.Load() }

// Config returns the configuration for the next connection; see [Set.Config].
func (k *Keeper) Config() *tls.Config { return k.Set().Config() }

// Close ends the looks at the files.
func (k *Keeper) Close() {
	k.cancel()
	k.looking.Wait()
}

func (k *Keeper) run(ctx context.Context) {
	ticker := time.NewTicker(lookPeriod)
	defer ticker.Stop()
	k.warn(time.Now())
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-ticker.C:
			k.look()
			k.warn(now)
		}
	}
}

// look loads new certificates once two looks in a row have found the same files: a certificate and its key are two files,
// and cannot be replaced at once. Files that are unusable are tried again at each look, because a certificate may not be
// valid yet by the clock of this node.
func (k *Keeper) look() {
	now, err := k.files.read()
	if err != nil {
		now = content{cert: err.Error()} // no PEM: says the same if it is parsed
	}
	before := k.seen
	k.seen = now
	if now != before {
		return
	}
	if now == k.taken {
		k.told = content{}
		return
	}
	var set *Set
	if err == nil {
		set, err = k.files.parse(now, k.name)
	}
	if err != nil {
		if now != k.told {
			k.told = now
			k.logger.Error("new certificates are unusable: the ones before stay", "problem", err)
		}
		return
	}
	k.taken, k.told = now, content{}
	k.current.Store(set)
	k.logger.Info("certificates read again", "cert", k.files.Cert, "expires", set.Expires())
}

// warn tells in time that the own certificate ends.
func (k *Keeper) warn(now time.Time) {
	ends := k.Set().Expires()
	if ends.Sub(now) > expirySoon || now.Sub(k.warned) < expiryPeriod {
		return
	}
	k.warned = now
	k.logger.Warn("the certificate of this node expires soon, and other nodes refuse it then: replace the file",
		"cert", k.files.Cert, "expires", ends)
}
