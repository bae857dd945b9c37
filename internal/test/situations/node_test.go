package situations

import (
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// A waiting node's /readyz suggests the same command as connect status, and the command works as printed.
func TestReadyzReportsNextStep(t *testing.T) {
	t.Parallel()
	d := newDrill(t, &row{replaceAfter: "never"})
	emptyDisk(3)(d)
	d.shown = d.Nodes[2].AwaitNotReady("[new-disk-waits] Member 3 has lost its log")
	d.mustRun(d.printed("connect member replace 3="))
	d.awaitHealthy()
	d.await("/readyz no longer reports the situation", func() bool {
		code, body := d.Nodes[2].Get("/readyz")
		return code == http.StatusOK && string(body) == "ok\n"
	})
}

// With TLS, the logged command includes the certificate paths. The operator supplies the token.
func TestLogReportsNextStep(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	d := newDrill(t, &row{replaceAfter: "never", secure: true})
	emptyDisk(3)(d)
	step := regexp.MustCompile(`msg="next step" .*situation=new-disk-waits .* command=(".*")`)
	d.await("the log has the next step", func() bool { return step.MatchString(read(t, d.Nodes[2].Log)) })
	command, err := strconv.Unquote(step.FindStringSubmatch(read(t, d.Nodes[2].Log))[1])
	d.must(err)
	d.mustRun("CONNECT_TOKEN=" + secret + " " + command)
	d.awaitHealthy()
}

// Probes are unauthenticated, so they must not reveal other members if the status requires authentication.
func TestReadyzHidesClusterDetails(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	d := newDrill(t, &row{secure: true})
	kill(1, 2, 3)(d)
	n := d.Nodes[0]
	d.edit(n, "[tls]\n", "[tls]\noperators = \"off\"\n")
	d.Start(n)
	var body []byte
	d.await("/readyz points to connect status", func() bool {
		_, body = n.Get("/readyz")
		return strings.Contains(string(body), "run connect status for the next steps")
	})
	if strings.Contains(string(body), "majority") || strings.Contains(string(body), "No quorum") {
		t.Errorf("/readyz = %s, want the advice only in the log", body)
	}
	d.await("the log has the advice", func() bool { return strings.Contains(read(t, n.Log), "situation=no-majority") })
}
