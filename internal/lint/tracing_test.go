package lint_test

import "testing"

func TestOpenTelemetrySDKIsOptIn(t *testing.T) {
	sdk := []string{"go.opentelemetry.io/otel/sdk", "go.opentelemetry.io/otel/exporters", "go.opentelemetry.io/proto", module + "server/tracing"}
	for _, s := range sources(t) {
		if s.test || within(s.dir, "server/tracing", "example/bank/traced") {
			continue
		}
		for _, imported := range s.imports() {
			if within(imported, sdk...) {
				t.Errorf("%s imports %s: use only the OpenTelemetry API", s.path, imported)
			}
		}
	}
}
