package harness

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"
)

// AdminClient sends GET requests to a node's admin port.
type AdminClient struct {
	Address string
	Timeout time.Duration
	// Transport is optional. The default opens a connection per request, because nodes are killed frequently.
	Transport http.RoundTripper
}

var noKeepAlive http.RoundTripper = &http.Transport{DisableKeepAlives: true}

// Do returns the status code and the body of the response.
func (a AdminClient) Do(ctx context.Context, path string) (code int, body []byte, _ error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+a.Address+path, nil)
	if err != nil {
		return 0, nil, err
	}
	client := http.Client{Timeout: a.Timeout, Transport: cmp.Or(a.Transport, noKeepAlive)}
	response, err := client.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil {
		return 0, nil, err
	}
	return response.StatusCode, body, nil
}

// Get is like Do, but any status other than 200 is an error, whose message ends with the body.
func (a AdminClient) Get(ctx context.Context, path string) ([]byte, error) {
	code, body, err := a.Do(ctx, path)
	if err == nil && code != http.StatusOK {
		err = fmt.Errorf("%s: status %d: %s", path, code, bytes.TrimSpace(body))
	}
	return body, err
}

// GetJSON is like Get, but decodes the body into v.
func (a AdminClient) GetJSON(ctx context.Context, path string, v any) error {
	body, err := a.Get(ctx, path)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, v)
}

// Ready returns nil if the node passes its readiness check.
func (a AdminClient) Ready(ctx context.Context) error {
	_, err := a.Get(ctx, "/readyz")
	return err
}

// Poll calls check until it returns nil. If the timeout expires or ctx is done first, the result wraps the last error.
func Poll(ctx context.Context, timeout time.Duration, check func() error) error {
	deadline := time.Now().Add(timeout)
	for {
		err := check()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("timed out after %v: %w", timeout, err)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}
