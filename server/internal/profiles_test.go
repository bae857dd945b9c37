package internal_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"runtime/pprof"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/pprof/profile"

	"github.com/connectraft/connect/server/internal/port/adminport/profiles"
)

func get(path string) *httptest.ResponseRecorder {
	mux := http.NewServeMux()
	profiles.Register(mux)
	response := httptest.NewRecorder()
	mux.ServeHTTP(response, httptest.NewRequest("GET", "/debug/pprof/"+path, nil))
	return response
}

func TestTextResponses(t *testing.T) {
	address := fmt.Sprintf("%#x", reflect.ValueOf(profiles.Register).Pointer())
	for _, c := range []struct {
		path   string
		status int
		want   string
	}{
		{"", 200, `<a href="heap?debug=1">`},
		{"cmdline", 200, os.Args[0]},
		{"symbol?nonsense+" + address, 200, address + " github.com/connectraft/connect/server/internal/port/adminport/profiles.Register\n"},
		{"goroutine?debug=2", 200, "TestTextResponses"},
		{"heap?gc=1&debug=1", 200, "# HeapAlloc = "},
		{"trace?seconds=0.001", 200, " trace\x00"},
		{"nonsense", 404, "unknown profile"},
		{"heap?seconds=-1", 400, "positive number"},
		{"heap?seconds=1&debug=1", 400, "combined with debug"},
	} {
		if r := get(c.path); r.Code != c.status || !strings.Contains(r.Body.String(), c.want) {
			t.Errorf("%s: %d %.200q, want %d with %q", c.path, r.Code, r.Body, c.status, c.want)
		}
	}
}

func TestProfilesParse(t *testing.T) {
	for path, want := range map[string]string{"heap": "alloc_objects", "profile?seconds=0.001": "samples"} {
		p, err := profile.Parse(get(path).Body)
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		if got := p.SampleType[0].Type; got != want {
			t.Errorf("%s counts %s, want %s", path, got, want)
		}
	}
}

// things is a package variable because the runtime allows only one profile per name, and -count reruns the test.
var things = pprof.NewProfile("things")

func TestSecondsReturnsDeltaProfile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		add := func(count int) {
			for range count {
				things.Add(new(int), 0)
			}
		}
		add(5)
		response := make(chan *httptest.ResponseRecorder)
		go func() { response <- get("things?seconds=10") }()
		synctest.Wait()
		add(2)
		p, err := profile.Parse((<-response).Body)
		if err != nil {
			t.Fatal(err)
		}
		var sum int64
		for _, sample := range p.Sample {
			sum += sample.Value[0]
		}
		if sum != 2 {
			t.Errorf("delta profile total = %d, want 2", sum)
		}
	})
}
