//go:build linux && (amd64 || arm64)

package accidents_test

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/waittest"
)

// crashPoint is the disk of a cluster just before a system call.
type crashPoint struct {
	name  string
	image *inode
	// acknowledged is the number of writes that must survive.
	acknowledged int
}

// cluster is one run of an experiment's nodes on a modeled disk. Crash points and faults concern its last node, the victim.
type cluster struct {
	*experiment
	dir, storage string
	nodes        map[int]*process
	// hadJournal is set once the name of the journal bucket has appeared in a state file.
	hadJournal atomic.Bool

	// mu serializes the intercepted calls, and guards the following fields.
	mu           sync.Mutex
	disk         *diskModel
	acknowledged int
	// phase is empty while no crash points are recorded.
	phase string
	// points has a random sample of the crash points of each kind, and calls counts all of them.
	points map[string][]crashPoint
	calls  map[string]int
	// unreadable is the file whose reads fail.
	unreadable string
	// freeBytes replaces the free space of the disk, unless it is 0.
	freeBytes uint64
}

type process struct {
	cmd  *exec.Cmd
	done <-chan struct{}
}

func (e *experiment) newCluster(from crashPoint) *cluster {
	c := &cluster{experiment: e, dir: must(os.MkdirTemp(e.root, "")), storage: "disk", nodes: map[int]*process{},
		acknowledged: from.acknowledged, points: map[string][]crashPoint{}, calls: map[string]int{}}
	c.disk = newDiskModel(filepath.Join(c.dir, "data"), from.image)
	return c
}

func (c *cluster) close() {
	c.kill(c.ids...)
	c.disk.close()
	check(os.RemoveAll(c.dir))
}

func (c *cluster) locked(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
}

func (c *cluster) setPhase(name string) { c.locked(func() { c.phase = name }) }

func (c *cluster) victim() int           { return len(c.ids) }
func (c *cluster) dataDir(id int) string { return filepath.Join(c.dir, "data", fmt.Sprint(id)) }
func (c *cluster) logFile(id int) string { return filepath.Join(c.dir, fmt.Sprint(id, ".log")) }
func (c *cluster) log(id int) string     { return string(must(os.ReadFile(c.logFile(id)))) }

func (c *cluster) start(ids ...int) {
	for _, id := range ids {
		log := must(os.Create(c.logFile(id)))
		cmd := exec.Command(c.binary, harness.NodeArgs(c.config, uint64(id), c.dataDir(id))...)
		cmd.Stdout, cmd.Stderr, cmd.Env = log, log, append(os.Environ(), "CONNECT_STATE_STORAGE="+c.storage)
		done, err := startIntercepted(cmd, c.unreadable != "", func(call *systemCall) error { return c.handle(id, call) })
		if errors.Is(err, errors.ErrUnsupported) {
			c.t.Skip(err)
		}
		check(errors.Join(err, log.Close()))
		c.nodes[id] = &process{cmd, done}
	}
}

func (c *cluster) kill(ids ...int) {
	for _, id := range ids {
		if p := c.nodes[id]; p != nil {
			_ = p.cmd.Process.Kill() // it may have exited
			<-p.done
		}
	}
}

func (c *cluster) hasExited(id int) bool {
	select {
	case <-c.nodes[id].done:
		return true
	default:
		return false
	}
}

// variablePart matches the indexes and sequence numbers in file names.
var variablePart = regexp.MustCompile(`[0-9a-f]{6,}|[-.][1-9]\d*`)

// handle runs before each intercepted call of a node.
func (c *cluster) handle(id int, call *systemCall) error {
	operation, path := intercepted[call.number], call.path()
	if !strings.HasPrefix(path, filepath.Join(c.dir, "data")) {
		return errContinue
	}
	file := variablePart.ReplaceAllString(must(filepath.Rel(c.dataDir(id), path)), "#")
	c.mu.Lock()
	defer c.mu.Unlock()
	if id == c.victim() {
		if err := c.observe(operation, file); err != nil {
			return err
		}
	}
	switch {
	case operation == "fsync":
		if id != c.victim() || file != c.ignoredFsync {
			c.disk.fsync(descriptorPath(call.thread, call.args[0]))
		}
		if c.freeBytes != 0 && file == "state/1/maps.db" && !c.hadJournal.Load() {
			c.hadJournal.Store(bytes.Contains(must(os.ReadFile(path)), []byte("journal")))
		}
		return nil
	case operation == "rename": // under the lock, so that no image misses a file that is moving
		return syscall.Rename(path, call.text(3))
	case operation == "statfs" && c.freeBytes != 0:
		space := syscall.Statfs_t{Bsize: 1, Frsize: 1, Blocks: 2 * c.freeBytes, Bfree: c.freeBytes, Bavail: c.freeBytes}
		call.access(1, must(binary.Append(nil, binary.NativeEndian, space)), (*os.File).WriteAt)
		return nil
	}
	return errContinue
}

// observe records a call of the victim, and returns its injected error.
func (c *cluster) observe(operation, file string) error {
	switch {
	case operation == "read" && file == c.unreadable:
		return syscall.EIO
	case operation != "statfs" && c.phase != "":
		c.sample(fmt.Sprintf("%s: %s %s", c.phase, operation, file))
	}
	return nil
}

// sample records the current crash point by reservoir sampling, so that all points of a kind are equally likely to be kept.
func (c *cluster) sample(kind string) {
	c.calls[kind]++
	slot := rand.N(c.calls[kind])
	if kept := len(c.points[kind]); kept < *samples {
		slot, c.points[kind] = kept, append(c.points[kind], crashPoint{})
	}
	if slot < *samples {
		c.points[kind][slot] = crashPoint{fmt.Sprintf("%s (call %d)", kind, c.calls[kind]), c.disk.image(), c.acknowledged}
	}
}

var httpClient = &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

// call repeats a command until it succeeds or the node exits. Writes use an idempotency key, so they are applied once.
func (c *cluster) call(id int, command string, args, result any) (err error) {
	key := fmt.Sprint(rand.Uint64())
	attempt := func() error {
		request := must(http.NewRequest(http.MethodPost, "http://"+c.members[id-1].HTTP+"/"+command, bytes.NewReader(must(json.Marshal(args)))))
		if command == "write" {
			request.Header.Set("Idempotency-Key", key)
		}
		response, err := httpClient.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		if err != nil || response.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s: %v", response.Status, body, err)
		}
		return json.Unmarshal(body, result)
	}
	if c.await(id, func() bool { err = attempt(); return err == nil }); err != nil {
		return fmt.Errorf("%s on node %d: %w\n%s", command, id, err, harness.Tail(c.logFile(id), 12))
	}
	return nil
}

// await waits until a condition holds, the node exits, or the time is up. It returns the last result of the condition.
func (c *cluster) await(id int, condition func() bool) (holds bool) {
	_ = waittest.Until(func() string { return "" }, func() bool {
		holds = condition()
		return holds || c.hasExited(id)
	})
	return holds
}
