package lint_test

import (
	"os/exec"
	"strings"
	"testing"
)

// The test uses go list, because a library could also be linked through another third-party package.
func TestOptionalLibrariesAreNotLinked(t *testing.T) {
	notInServers := []string{"github.com/minio", "go.opentelemetry.io/otel/sdk", "go.opentelemetry.io/otel/exporters"}
	notInClients := append([]string{"github.com/coreos/go-oidc", "github.com/go-jose", "golang.org/x/oauth2"}, notInServers...)
	for pkg, forbidden := range map[string][]string{"client": notInClients, "statemachine": notInClients, "server": notInServers} {
		out, err := exec.Command("go", "list", "-deps", module+pkg).CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		for dependency := range strings.FieldsSeq(string(out)) {
			if within(dependency, forbidden...) {
				t.Errorf("%s links %s", pkg, dependency)
			}
		}
	}
}
