package situations

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/fulltest"
)

func TestDifferentUsersWarnUntilTheFileIsCopied(t *testing.T) {
	fulltest.Only(t)
	d := newParallelDrill(t, &row{secure: true})
	outdated := d.file("outdated.toml")
	d.must(os.WriteFile(outdated, []byte(users), 0o600))
	d.mustRun("connect user add leaver --role admin --token-file leaver.token --users " + overview.ShellQuote(outdated))
	d.Kill(d.Nodes[2])
	d.edit(d.Nodes[2], "users.toml", "outdated.toml")
	d.StartAll()

	d.connect("status --wait --timeout 10m")
	for _, members := range []string{"1 2", "3"} {
		warning := regexp.MustCompile(`(?m)^warning: the members have different users files\. Copy .*\(members: ` + members + `\)$`)
		if !warning.MatchString(d.shown) {
			t.Errorf("status does not match %q:\n%s", warning, d.shown)
		}
	}

	d.must(os.WriteFile(outdated, []byte(strings.ReplaceAll("# copied\n"+users, "\n", "\r\n")), 0o600))
	d.await("the warning has ended", func() bool { return d.try("connect status"+d.flags) == 0 && !strings.Contains(d.shown, "warning") })
}
