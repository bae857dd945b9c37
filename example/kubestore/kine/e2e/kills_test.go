package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	typedv1 "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/proctest"
)

var kills = flag.Int("kills", 10, "number of leaders that each subtest of TestLeaderKills kills")

// lifecycle lists the expected watch events of an object, as type and value. Half of the objects skip the deletion.
var lifecycle = []string{"ADDED 0", "MODIFIED 1", "MODIFIED 2", "DELETED 2"}

// writer performs the write that produces the event lifecycle[step]. Repeating a step produces no second event.
type writer func(name string, step int) error

func patchOf(step int) string { return fmt.Sprintf(`{"data":{"value":"%d"}}`, step) }

func clientWriter(ctx context.Context, c typedv1.ConfigMapInterface) writer {
	return func(name string, step int) (err error) {
		switch step {
		case 0:
			object := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}, Data: map[string]string{"value": "0"}}
			_, err = c.Create(ctx, object, metav1.CreateOptions{})
		case 1, 2:
			_, err = c.Patch(ctx, name, types.MergePatchType, []byte(patchOf(step)), metav1.PatchOptions{})
		default:
			err = c.Delete(ctx, name, metav1.DeleteOptions{})
		}
		return err
	}
}

func kubectlWriter(kubectl []string) writer {
	return func(name string, step int) error {
		patch := "patch configmap %s -p " + patchOf(step)
		commands := []string{"create configmap %s --from-literal=value=0", patch, patch, "delete configmap %s --wait=false"}
		_, err := output(slices.Concat(kubectl, strings.Fields(fmt.Sprintf(commands[step], name)))...)
		return err
	}
}

func output(args ...string) (string, error) {
	out, err := exec.Command(args[0], args[1:]...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

// workload records the events that its acknowledged writes must have caused.
type workload struct {
	objects atomic.Int64
	mu      sync.Mutex
	want    map[string][]string
}

func (w *workload) writeObject(ctx context.Context, write writer, name string, steps int) error {
	for step := range steps {
		// A request to a killed node may have been applied, so "already exists" or "not found" counts as success after another error.
		uncertain := false
		done := map[int]string{0: "already exists", 3: "not found"}[step]
		err := harness.Poll(ctx, time.Minute, func() error {
			err := write(name, step)
			if err == nil || done == "" || !strings.Contains(err.Error(), done) {
				uncertain = true
			} else if uncertain {
				return nil
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.want[name] = lifecycle[:steps]
	w.objects.Add(1)
	return nil
}

func (w *workload) runWithKills(t *testing.T, s *store, writers []writer) {
	var stopped atomic.Bool
	group, ctx := errgroup.WithContext(t.Context())
	for id, write := range writers {
		group.Go(func() (err error) {
			for i := 0; err == nil && !stopped.Load(); i++ {
				err = w.writeObject(ctx, write, fmt.Sprintf("object-%d-%d", id, i), len(lifecycle)-i%2)
			}
			return err
		})
	}
	awaitWrites := func() {
		target := w.objects.Load() + 30
		proceeded := func() bool { return w.objects.Load() >= target || ctx.Err() != nil }
		proctest.Within(t, 3*time.Minute, "writes", proceeded)
	}
	for range *kills {
		awaitWrites()
		leader := s.leader(t)
		s.processes[leader].Kill()
		awaitWrites()
		s.start(t, leader)
	}
	stopped.Store(true)
	check(t, group.Wait())
}

func TestLeaderKills(t *testing.T) {
	// Without the watch cache, each list and watch reaches the store.
	for storage, cache := range map[string]string{"memory": "--watch-cache=true", "disk": "--watch-cache=false"} {
		t.Run(storage, func(t *testing.T) {
			t.Setenv("CONNECT_STATE_STORAGE", storage)
			s := startKubestore(t)
			client, kubectl := startAPIServer(t, s, cache, "--etcd-compaction-interval=10s")
			w, write := &workload{want: map[string][]string{}}, clientWriter(t.Context(), client)

			// The watchers never reconnect, so any interruption fails the test.
			get := slices.Clip(append(kubectl, "get", "configmaps"))
			_, log := spawn(t, append(get, "--watch", "--output-watch-events",
				`-o=jsonpath={.object.metadata.name} {.type} {.object.data.value}{"\n"}`)...)
			logs := []string{log, logEvents(t, client), logEvents(t, client), logEvents(t, client)}
			check(t, w.writeObject(t.Context(), write, "first", 1))
			awaitEvent(t, log, "first")
			w.runWithKills(t, s, append(slices.Repeat([]writer{write}, 8), kubectlWriter(kubectl)))
			check(t, w.writeObject(t.Context(), write, "last", 1))

			events := awaitEvent(t, log, "last")
			compareLines(t, events, w.want)
			for i, log := range logs {
				if awaitEvent(t, log, "last") != events {
					t.Errorf("watcher %d received different events from kubectl, or in a different order", i)
				}
			}
			remaining := map[string][]string{}
			for name, events := range w.want {
				if len(events) < len(lifecycle) {
					remaining[name] = []string{fmt.Sprint(len(events) - 1)}
				}
			}
			listed, err := output(append(get, "--chunk-size=100", `-o=jsonpath={range .items[*]}{.metadata.name} {.data.value}{"\n"}{end}`)...)
			check(t, err)
			compareLines(t, listed, remaining)
			list, err := client.List(t.Context(), metav1.ListOptions{})
			check(t, err)
			if len(list.Items) != len(remaining) {
				t.Errorf("client-go listed %d objects, want %d", len(list.Items), len(remaining))
			}
			fmt.Printf("%s: %d kills, %d objects, %d events per watcher\n", storage, *kills, len(w.want), strings.Count(events, "\n"))
		})
	}
}

// logEvents starts a watch that writes to a file, in the same format as kubectl.
func logEvents(t *testing.T, c typedv1.ConfigMapInterface) (path string) {
	file, err := os.CreateTemp(t.TempDir(), "events")
	check(t, err)
	watch, err := c.Watch(t.Context(), metav1.ListOptions{})
	check(t, err)
	go func() {
		defer file.Close()
		for event := range watch.ResultChan() {
			if object, ok := event.Object.(*corev1.ConfigMap); ok {
				fmt.Fprintln(file, object.Name, event.Type, object.Data["value"])
			} else {
				fmt.Fprintln(file, event)
			}
		}
	}()
	return file.Name()
}

// awaitEvent returns a watcher's log once it has the creation of an object.
func awaitEvent(t *testing.T, log, name string) (events string) {
	await(t, func() error {
		data, err := os.ReadFile(log)
		events = string(data)
		if !strings.Contains(events, name+" ADDED 0\n") {
			return errors.Join(err, fmt.Errorf("no event for %q after %s", name, harness.Tail(log, 3)))
		}
		return nil
	})
	return events
}

// compareLines groups lines by their first word, and compares the rest with want.
func compareLines(t *testing.T, text string, want map[string][]string) {
	t.Helper()
	got := map[string][]string{}
	for line := range strings.Lines(text) {
		name, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		got[name] = append(got[name], rest)
	}
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(got)), maps.Keys(want)) {
		if !slices.Equal(got[name], want[name]) {
			t.Fatalf("%s: got %q, want %q", name, got[name], want[name])
		}
	}
}
