package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/internal/security/certs"
)

const (
	pageRows  = 1000
	batchRows = 1800 // about 500 KB
)

// rowsPerBatch returns how many padded orders have the size of batchRows plain ones.
func rowsPerBatch(padding int) int {
	const orderBytes = 280
	return max(1, batchRows*orderBytes/(orderBytes+padding))
}

// webServer stores orders over HTTP.
type webServer interface {
	system
	// put writes one order. key is an idempotency key, or "".
	put(ctx context.Context, n int, key string) error
	// fill writes the orders from 0 up to count.
	fill(ctx context.Context, count int) error
	// page reads pageRows orders, and returns the size of the response.
	page(ctx context.Context) (bytes int64, _ error)
}

func measureRequests(ctx context.Context, s webServer, row trial.Row, outcome *trial.Outcome) (err error) {
	var call func(context.Context, load.Request) error
	switch row.Operation {
	case trial.Put:
		call = func(ctx context.Context, r load.Request) error { return s.put(ctx, r.Key, "") }
	case trial.KeyedPut:
		call = func(ctx context.Context, r load.Request) error { return s.put(ctx, r.Key, rand.Text()) }
	case trial.Batch:
		call = func(ctx context.Context, _ load.Request) error { return s.fill(ctx, batchRows) }
	case trial.Page:
		if err := s.fill(ctx, pageRows); err != nil {
			return err
		}
		least := int64(pageRows * len(orderJSON(0)))
		call = func(ctx context.Context, _ load.Request) error {
			bytes, err := s.page(ctx)
			if err == nil && bytes < least {
				return fmt.Errorf("the page has only %d bytes", bytes)
			}
			return err
		}
	}

	dial := func(context.Context, int) (load.Conn, error) { return &trial.Caller{Do: call}, nil }
	*outcome, err = row.Measure(ctx, dial, s.Processes())
	outcome.Record(trial.PerSecond, outcome.PerSecond)
	outcome.Record(trial.CPUPerRequest, outcome.CPUMicroseconds)
	return err
}

// webClient has one HTTP/1.1 connection for each concurrent request.
type webClient struct {
	http.Client
	scheme string
}

// newWebClient writes the files ca.crt, ID.crt and ID.key for three servers, if TLS is on.
func newWebClient(directory string) (*webClient, error) {
	transport := &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true}
	if !*hasTLS {
		return &webClient{http.Client{Transport: transport}, "http"}, nil
	}

	authority, ca, err := certs.NewAuthority("bench")
	if err != nil {
		return nil, err
	}
	write := func(name string, data []byte) error { return os.WriteFile(filepath.Join(directory, name), data, 0o600) }
	for id := uint64(1); id <= 3; id++ {
		pair, err := authority.Issue(certs.NodeName("bench", id), []string{"127.0.0.1"})
		if err = errors.Join(err, write(fmt.Sprint(id, ".crt"), pair.Cert), write(fmt.Sprint(id, ".key"), pair.Key)); err != nil {
			return nil, err
		}
	}
	transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
	transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(ca.Cert)
	return &webClient{http.Client{Transport: transport}, "https"}, write("ca.crt", ca.Cert)
}

// open sends a request, and returns the body of a response with status 200. url has no scheme.
func (c *webClient) open(ctx context.Context, method, url, body string, header http.Header) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(ctx, method, c.scheme+"://"+url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	if header != nil {
		request.Header = header
	}
	response, err := c.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusOK {
		defer response.Body.Close()
		text, _ := io.ReadAll(response.Body) // it only explains the status
		return nil, fmt.Errorf("%s: %s", response.Status, text)
	}
	return response.Body, nil
}

// post discards the response, and returns its size.
func (c *webClient) post(ctx context.Context, url, body string, header http.Header) (bytes int64, _ error) {
	response, err := c.open(ctx, http.MethodPost, url, body, header)
	if err != nil {
		return 0, err
	}
	defer response.Close()
	return io.Copy(io.Discard, response)
}

// shopClient calls the methods of shop, in Connect or in the bare handler.
type shopClient struct {
	client  *webClient
	address string
	// body caches the last batch, so that a repeated command is not formatted again.
	body struct {
		key      string
		from, to int
		text     string
	}
}

func (c *shopClient) put(ctx context.Context, n int, key string) error {
	header := http.Header{}
	if key != "" {
		header.Set("Idempotency-Key", key)
	}
	_, err := c.client.post(ctx, c.address+"/put", orderJSON(n), header)
	return err
}

func (c *shopClient) fill(ctx context.Context, count int) error {
	return c.send(ctx, "/load", "all", count, 0)
}

func (c *shopClient) page(ctx context.Context) (int64, error) {
	return c.client.post(ctx, c.address+"/list", `{"key":"all"}`, nil)
}

// send passes the orders from 0 up to count to a command, in batches. It is not safe for concurrent use. A key must always
// have the same padding.
func (c *shopClient) send(ctx context.Context, path, key string, count, padding int) error {
	rows := rowsPerBatch(padding)
	for from := 0; from < count; from += rows {
		if b, to := &c.body, min(from+rows, count); b.key != key || b.from != from || b.to != to {
			b.key, b.from, b.to = key, from, to
			b.text = fmt.Sprintf(`{"key":%q,"orders":[%s]}`, key, joinRange(from, to, paddedOrders(padding)))
		}
		if _, err := c.client.post(ctx, c.address+path, c.body.text, nil); err != nil {
			return err
		}
	}
	return nil
}

// joinRange separates the items of a range with commas.
func joinRange(from, to int, item func(int) string) string {
	var items []string
	for n := from; n < to; n++ {
		items = append(items, item(n))
	}
	return strings.Join(items, ",")
}

// bare is one process of serveBare.
type bare struct {
	site
	shopClient
}

func (b *bare) start(ctx context.Context) error {
	addresses, err := servers.Addresses(1)
	if err != nil {
		return err
	}
	b.client, b.address = b.web, addresses[0]
	if err := b.Start("bare", b.self, "bare", b.address, b.web.scheme); err != nil {
		return err
	}
	return trial.Await(ctx, "the handler does not serve", func(ctx context.Context) error { return b.put(ctx, 0, "") })
}
