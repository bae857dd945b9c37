package timeline

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/state/txn"
	"github.com/connectraft/connect/internal/state/typed"
)

// Command is a write in the log.
type Command struct {
	// Time is the entry's replicated time. Restoring to this time excludes the entry and all later ones.
	Time         time.Time
	Group, Index uint64
	Write
}

// Write is a decoded client command.
type Write struct {
	Name     string   // "?" if the service has its own encoding
	Args     [][]byte // nil for a typed command, whose arguments only the service can read
	Database uint64   // database selected by a Redis client
}

// Commands calls visit for each write in the log of a directory, in the order of the files. It stops at the first error of
// visit. It skips the rest of a file that cannot be read, and returns the errors of the first few such files.
func Commands(store backup.Store, dir string, visit func(*Command) error) (fileErrs []error, err error) {
	files, err := backup.List(store, dir)
	if err != nil {
		return nil, err
	}
	clocks := map[uint64]int64{} // the replicated time, by group
	for _, f := range files {
		if f.IsFull {
			continue
		}
		_, readErr := backup.Read(store, f.Path, func(g *backup.Group, b *backup.Reader) error {
			if !g.IsLog() {
				return nil
			}
			return eachEntry(g, b, func(at backup.Position, e replica.Unpacked) error {
				clocks[g.ID] = max(clocks[g.ID], e.Clock)
				return eachWrite(e, func(w Write) error {
					err = visit(&Command{time.Unix(0, clocks[g.ID]).UTC(), g.ID, at.Index, w})
					return err
				})
			})
		})
		if err != nil {
			return fileErrs, err
		}
		if errors.Is(readErr, backup.ErrUnavailable) && !backup.IsArchived(readErr) {
			return fileErrs, readErr
		}
		if readErr != nil && len(fileErrs) < fileErrorsMax {
			fileErrs = append(fileErrs, readErr)
		}
	}
	return fileErrs, nil
}

// Writes calls visit for each write in the data of a log entry.
func Writes(data []byte, visit func(Write) error) error {
	e, err := replica.Unpack(data)
	if err != nil {
		return err
	}
	return eachWrite(e, visit)
}

// eachWrite visits an entry's service writes, including those in transactions, and its group creations and removals.
func eachWrite(e replica.Unpacked, visit func(Write) error) error {
	for range e.Commands {
		c, err := e.Next()
		if err != nil {
			return fmt.Errorf("decode command: %w", err)
		}
		if !c.System {
			err = visitCommand(c.Data, visit)
		} else if group, removes, ok := apply.ParseCatalogCommand(c.Data); ok {
			verb := "create"
			if removes {
				verb = "remove"
			}
			err = visit(Write{Name: "group", Args: [][]byte{[]byte(verb), strconv.AppendUint(nil, group, 10)}})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func visitCommand(command []byte, visit func(Write) error) error {
	if typed.IsTick(command) {
		return nil // not a client command
	}
	if !txn.Is(command) {
		return visit(parseWrite(command))
	}
	b, err := txn.Parse(command)
	if err != nil {
		return visit(Write{Name: "?"})
	}
	for _, part := range b.Parts {
		if part.IsRead {
			continue
		}
		if err := visit(parseWrite(part.Command)); err != nil {
			return err
		}
	}
	return nil
}

func parseWrite(command []byte) Write {
	if name, _, err := typed.Split(command); err == nil {
		return Write{Name: string(name)}
	}
	if setting, name, args, err := wire.ParseCommand(command); err == nil {
		return Write{string(name), args, setting.Database}
	}
	return Write{Name: "?"}
}
