package payments_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/connectraft/connect/example/orders/payments"
)

func TestSendFailsOnRedirect(t *testing.T) {
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/maintenance" {
			http.Redirect(w, r, "/maintenance", http.StatusFound)
		}
	}))
	defer provider.Close()
	p := payments.Provider{URL: provider.URL}
	if receipt, err := p.Send(t.Context(), nil, "key", payments.Payment{Order: 1, Cents: 5}); err == nil || !strings.Contains(err.Error(), "302") {
		t.Errorf("got receipt %q and error %v, want an error with status 302", receipt, err)
	}
}
