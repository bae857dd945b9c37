package everything

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// changeLimits makes every member admit only one command per group, and lifts that limit again. Rejected writes must not be applied.
func (r *run) changeLimits() {
	const lower, warning = "limits limits.inflight_commands=1 limits.inflight_wait=1ms snapshot.rate=1MiB", "was changed from 65536 to 1 "
	must(r.t, os.WriteFile(filepath.Join(r.secrets, "reader.token"), []byte(token("reader")), 0o600))
	asReader := strings.Replace(r.connectFlags(), "operator.token", "reader.token", 1)
	if code, output := r.operator.Try(lower, asReader); code != 1 || !strings.Contains(output, "admin") {
		r.t.Fatalf("connect limits without the role admin: exit code %d\n%s", code, output)
	}

	r.connect(lower)
	r.requireStatus(warning)
	r.awaitWrites()

	r.connect("limits limits.inflight_commands=65536 limits.inflight_wait=100ms snapshot.rate=64MiB")
	if status := r.connect("status --wait"); strings.Contains(status, warning) {
		r.t.Fatalf("connect status reports a limit that has its initial value:\n%s", status)
	}
}

// requireLimits checks that connect limits shows every member, whichever release it runs.
func (r *run) requireLimits() {
	r.await("connect limits shows every member", func() bool {
		_, output := r.operator.Try("limits", r.connectFlags())
		for _, n := range r.members {
			if !strings.Contains(output, fmt.Sprintf("member %d: snapshot.rate=", n.ID)) {
				return false
			}
		}
		return true
	})
}
