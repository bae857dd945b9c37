// Package payments calls the payment provider. This code is not replicated: it runs on the leader.
package payments

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/connectraft/connect/statemachine"
)

// Payment is a charge, or a refund if Cents is negative.
type Payment struct{ Order, Cents int64 }

// Provider is the provider's HTTP API.
type Provider struct{ URL string }

// httpClient does not follow redirects. The default client would repeat a POST as a GET, and return the status of another page.
var httpClient = &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}

// Send makes one attempt. Connect retries with the same key, which the provider must deduplicate.
func (p *Provider) Send(ctx context.Context, _ statemachine.Caller, key string, a Payment) (receipt string, err error) {
	request, err := http.NewRequestWithContext(ctx, "POST", fmt.Sprintf("%s?order=%d&cents=%d", p.URL, a.Order, a.Cents), nil)
	if err != nil {
		return "", err
	}
	request.Header.Set("Idempotency-Key", key)
	response, err := httpClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	switch response.StatusCode {
	case http.StatusOK:
		body, err := io.ReadAll(io.LimitReader(response.Body, 100))
		return string(body), err
	case http.StatusPaymentRequired: // no money has moved
		return "", statemachine.Permanent(errors.New("declined"))
	}
	return "", errors.New(response.Status)
}
