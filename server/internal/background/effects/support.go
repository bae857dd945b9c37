package effects

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/server/internal/request/backend"
)

const (
	// supportFile stores abandonSupport.unsupported in the data directory, with one name per line. A
	// missing file is an empty list, so the effects in a directory of release 0.14 keep their options.
	supportFile = "cannot-abandon"
	// supportPeriod is the time between two updates of that file.
	supportPeriod = time.Second
)

// abandonSupport decides which effects may abandon items. The handler of a binary without MaxAge and
// Cancelable would take statemachine.ErrAbandoned for a rejection.
//
// An effect becomes unsupported when any member, including this one, lacks both options. It becomes
// supported when all members are connected and have one. So a member that is down changes nothing.
type abandonSupport struct {
	backend *backend.Backend
	// hasOptions is set if any effect of this binary has one of the options.
	hasOptions bool

	mu sync.Mutex
	// unsupported holds the sorted names of the effects, and stored those that the file has. Both are
	// valid once isLoaded is set.
	unsupported, stored []string
	isLoaded            bool
}

// newAbandonSupport must be called before the node is opened.
func newAbandonSupport(b *backend.Backend, declared []*typed.Declaration) *abandonSupport {
	for _, d := range declared {
		if d.Effect.MaxAge == 0 && !d.Effect.IsCancelable {
			b.Rollout.CannotAbandon = append(b.Rollout.CannotAbandon, d.Name)
		}
	}
	return &abandonSupport{backend: b, hasOptions: len(b.Rollout.CannotAbandon) < len(declared)}
}

// run keeps the file up to date, because a follower may become the leader while a member is down.
func (s *abandonSupport) run(ctx context.Context) {
	for ctx.Err() == nil {
		if isStored := s.store(); isStored && !s.hasOptions {
			return
		}
		async.Sleep(ctx, supportPeriod)
	}
}

// has reports whether all members support the abandonment of an effect's items.
func (s *abandonSupport) has(effect string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.updateLocked()
	return !slices.Contains(s.unsupported, effect)
}

// store updates the file, and reports whether that has succeeded.
func (s *abandonSupport) store() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.updateLocked()
	if slices.Equal(s.unsupported, s.stored) {
		return true
	}

	err := vfs.ReplaceFile(vfs.OS{}, s.path(), []byte(strings.Join(s.unsupported, "\n")+"\n"))
	if err == nil {
		s.stored = s.unsupported
	}
	return err == nil
}

// updateLocked applies the members' current announcements.
func (s *abandonSupport) updateLocked() {
	if !s.isLoaded {
		content, _ := os.ReadFile(s.path()) // without the file, the connected members decide
		s.stored = strings.Fields(string(content))
		s.unsupported, s.isLoaded = s.stored, true
	}

	node := s.backend.Rollout.Node
	_, hasCaughtUp := node.UsedFormat() // until then, the list of members may be outdated
	members := node.Members()
	names := members.CannotAbandon
	if !hasCaughtUp || len(members.Unknown) > 0 {
		names = append(names, s.unsupported...)
	}
	slices.Sort(names)
	s.unsupported = slices.Compact(names)
}

func (s *abandonSupport) path() string { return filepath.Join(s.backend.Config.Node.Data, supportFile) }
