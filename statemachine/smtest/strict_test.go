package smtest_test

import (
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

// highest returns a key with the highest value. Which one it returns in a tie depends on the order of the map.
func highest(values map[string]int) (best string) {
	for key, value := range values {
		if best == "" || value > values[best] {
			best = key
		}
	}
	return best
}

func TestCheckRestartsAndProvokesTiesByDefault(t *testing.T) {
	fulltest.Only(t)
	const restartSeed, tieSeed = "1", "21"
	// These maps stand for the package variables of a library: they outlive replicas, and are empty in a new process.
	ids, cache, objects := map[int]int{}, map[string]string{}, map[string]*order{}
	for name, c := range map[string]struct {
		seed  string
		write func(*desk, meta, order) (string, error)
		want  []string
	}{
		"interning": {restartSeed, func(d *desk, _ meta, a order) (string, error) {
			if ids[a.Count] == 0 {
				ids[a.Count] = len(ids) + 1
			}
			d.Counts[a.Key] = ids[a.Count]
			return d.Last, nil
		}, []string{"restarted in a new process", "package-level variable"}},
		"registry": {restartSeed, func(d *desk, _ meta, a order) (string, error) {
			if d.Last != "" {
				d.Counts[objects[d.Last].Key]++
			}
			objects[a.Key], d.Last = &a, a.Key
			return d.Last, nil
		}, []string{"restarted in a new process", nilPointerText, "strict_test.go:"}},
		"cache": {restartSeed, func(d *desk, _ meta, a order) (string, error) {
			if cache[a.Key] == "" {
				cache[a.Key] = strings.ToUpper(a.Key)
			}
			d.Last = cache[a.Key]
			return d.Last, nil
		}, nil},
		"equal bids": {tieSeed, func(d *desk, _ meta, a order) (string, error) {
			d.Counts[a.Key] = a.Count
			d.Last = highest(d.Counts)
			return d.Last, nil
		}, []string{"the order of a Go map"}},
		"equal times": {tieSeed, func(d *desk, m meta, a order) (string, error) {
			d.Counts[a.Key] = int(m.Time.UnixNano())
			d.Last = highest(d.Counts)
			return d.Last, nil
		}, []string{"the order of a Go map"}},
		"unique values": {tieSeed, func(d *desk, _ meta, a order) (string, error) {
			d.Counts[a.Key] = d.Counts[highest(d.Counts)] + 1
			return d.Last, nil
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("CONNECT_SEED", c.seed)
			command := statemachine.Write("do", c.write)
			r := &recorder{TB: t}
			smtest.Check(r, newDesk, func(r *rand.Rand) (statemachine.Request, error) {
				last, _ := smtest.Earlier(r, command)
				return command.With(order{Key: string(rune('a' + r.IntN(5))), Who: last, Count: r.Int()})
			})
			wantFailure(t, r, c.want...)
			if strings.Contains(r.log, "skipped a restart") {
				t.Error(r.log)
			}
		})
	}
}

func TestVetAnalyzesTheWholeModule(t *testing.T) {
	t.Setenv("CONNECT_ADVICE", "") // the default, which CI overrides
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{ // a stand-in for Connect, so that little has to be compiled
		"go.mod": {Data: []byte("module github.com/connectraft/connect\ngo 1.27\n")},
		"statemachine/read.go": {Data: []byte(`package statemachine
			func Read[S, A, R any](string, func(S, A) (R, error)) any { return nil }`)},
		"example/app/service/service.go": {Data: []byte(`package service
			import ("errors"; "github.com/connectraft/connect/statemachine")
			var Prefix, ErrEmpty = "", errors.New("empty")
			var Get = statemachine.Read("get", func(int, int) (string, error) { return Prefix, ErrEmpty })
			var List = statemachine.Read("list", func(int, struct{ From []byte }) ([]byte, error) { return nil, nil }) // only advice`)},
		"example/app/main.go": {Data: []byte(`package main
			import ("os"; "github.com/connectraft/connect/example/app/service")
			func main() { service.Prefix = os.Getenv("PREFIX") }`)},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir + "/example/app/service")
	r := &recorder{TB: t}
	smtest.Vet(r)
	if len(r.failures) != 2 || !strings.Contains(r.failures[0], "cannot match ErrEmpty") || !strings.Contains(r.failures[1], "os.Getenv") {
		t.Errorf("got %q, want findings for ErrEmpty and Prefix", r.failures)
	}
}

func TestVetOnlyWarnsOfMapOrder(t *testing.T) {
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{ // a stand-in for Connect, so that little has to be compiled
		"go.mod": {Data: []byte("module github.com/connectraft/connect\ngo 1.27\n")},
		"statemachine/write.go": {Data: []byte(`package statemachine
			func Write[S, A, R any](string, func(S, int, A) (R, error)) any { return nil }`)},
		"example/app/app.go": {Data: []byte(`package app
			import "github.com/connectraft/connect/statemachine"
			var Pick = statemachine.Write("pick", func(jobs map[int]int, _, _ int) (int, error) {
				for id := range jobs { return id, nil }
				return 0, nil
			})`)},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir + "/example/app")
	t.Setenv("CONNECT_ADVICE", "fail")
	smtest.Pedantic(t)

	r := &recorder{TB: t}
	smtest.Vet(r)
	wantFailure(t, r)
	if !strings.Contains(r.log, "warning: app.go:4: the loop stops at the first match") {
		t.Errorf("got the log %q, want a warning of the loop", r.log)
	}
}
