package adminport

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestStreamThatFailsToOpenReleasesItsSlot(t *testing.T) {
	a := &Port{eventStreams: make(chan struct{}, 1)}
	// A recorder does not support deadlines, so the first flush fails.
	_, err := a.openStream(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/v1/events", nil))
	if err == nil || len(a.eventStreams) != 0 {
		t.Errorf("error %v with %d slots in use, want an error and none", err, len(a.eventStreams))
	}
}
