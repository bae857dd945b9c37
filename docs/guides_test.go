package docs_test

import (
	"testing"

	"github.com/connectraft/connect/internal/test/guidetest"
)

// Only scripts/prove.sh runs these guides, because they need other servers. Blocks fails if one is too long or has no commands.
func TestGuidesWithOtherServersAreShort(t *testing.T) {
	for _, page := range []string{"object-stores.md", "oidc.md", "tracing.md", "kubernetes.md#Run a cluster", "kubernetes.md#Restore"} {
		t.Run(page, func(t *testing.T) { guidetest.Blocks(t, page, "sh") })
	}
}
