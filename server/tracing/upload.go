package tracing

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
)

// uploader is the HTTP transport of the SDK's OTLP exporter. The SDK's own, otlptracehttp, links gRPC, which registers debug pages
// on http.DefaultServeMux.
type uploader struct {
	request   *http.Request // the template of each upload
	transport http.Transport
	timeout   time.Duration // for one batch, including retries
}

// newUploader reads OTEL_EXPORTER_OTLP_*. Its errors omit the URL and the headers, which may contain secrets.
func newUploader() (*uploader, error) {
	name := exporterVariable("ENDPOINT")
	endpoint := value(name)
	if !strings.Contains(name, "TRACES") {
		endpoint = strings.TrimSuffix(endpoint, "/") + "/v1/traces"
	}
	r, err := http.NewRequest(http.MethodPost, endpoint, nil)
	if err != nil || r.URL.Host == "" || r.URL.User != nil || !slices.Contains([]string{"http", "https"}, r.URL.Scheme) {
		return nil, fmt.Errorf("%s: want an http or https URL without a user, such as http://localhost:4318", name)
	}

	name = exporterVariable("HEADERS")
	for pair := range strings.FieldsFuncSeq(value(name), func(c rune) bool { return c == ',' }) {
		key, escaped, ok := strings.Cut(pair, "=")
		text, err := url.PathUnescape(strings.TrimSpace(escaped))
		if !ok || err != nil {
			return nil, fmt.Errorf("%s: want name=value pairs, separated by commas, with percent-encoded values", name)
		}
		r.Header.Add(strings.TrimSpace(key), text)
	}
	r.Header.Set("Content-Type", "application/x-protobuf")
	if setting(exporterVariable("COMPRESSION")) == "gzip" {
		r.Header.Set("Content-Encoding", "gzip")
	}

	name = exporterVariable("TIMEOUT")
	milliseconds, err := strconv.ParseUint(cmp.Or(value(name), "10000"), 10, 32)
	if err != nil || milliseconds == 0 {
		return nil, fmt.Errorf("%s = %q: want a positive number of milliseconds", name, value(name))
	}
	config, err := loadCertificates()
	return &uploader{request: r, timeout: time.Duration(milliseconds) * time.Millisecond,
		transport: http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config}}, err
}

func loadCertificates() (*tls.Config, error) {
	config := new(tls.Config)
	if name := exporterVariable("CERTIFICATE"); value(name) != "" {
		config.RootCAs = x509.NewCertPool()
		pem, err := os.ReadFile(value(name))
		if ok := config.RootCAs.AppendCertsFromPEM(pem); !ok {
			return nil, fmt.Errorf("%s: %w", name, cmp.Or(err, errors.New("want a file of PEM certificates")))
		}
	}
	if name, key := exporterVariable("CLIENT_CERTIFICATE"), exporterVariable("CLIENT_KEY"); value(name)+value(key) != "" {
		pair, err := tls.LoadX509KeyPair(value(name), value(key))
		if err != nil {
			return nil, fmt.Errorf("%s and %s: %w", name, key, err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

func (u *uploader) Start(context.Context) error { return nil }

func (u *uploader) Stop(context.Context) error {
	u.transport.CloseIdleConnections()
	return nil
}

// UploadTraces sends one batch, and retries temporary failures with exponential backoff.
func (u *uploader) UploadTraces(ctx context.Context, spans []*tracepb.ResourceSpans) error {
	body, err := proto.Marshal(&tracepb.TracesData{ResourceSpans: spans}) // has the encoding of an ExportTraceServiceRequest
	if err != nil {
		return err
	}
	if u.request.Header.Get("Content-Encoding") == "gzip" {
		var compressed bytes.Buffer
		w := gzip.NewWriter(&compressed)
		_, _ = w.Write(body) // writes to a buffer cannot fail
		_ = w.Close()
		body = compressed.Bytes()
	}
	ctx, cancel := context.WithTimeout(ctx, u.timeout)
	defer cancel()
	for pause := 250 * time.Millisecond; ; pause *= 2 {
		isTemporary, err := u.post(ctx, body)
		if !isTemporary {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return err
		}
	}
}

func (u *uploader) post(ctx context.Context, body []byte) (isTemporary bool, _ error) {
	r := u.request.Clone(ctx)
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	response, err := u.transport.RoundTrip(r) // follows no redirect, which could pass the headers to another host
	if err != nil {
		return true, err
	}
	defer response.Body.Close()
	_, _ = io.CopyN(io.Discard, response.Body, 4<<10) // lets the transport reuse the connection
	if response.StatusCode/100 == 2 {
		return false, nil
	}
	temporary := []int{http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout}
	return slices.Contains(temporary, response.StatusCode), fmt.Errorf("%s responded with status %d", r.URL.Host, response.StatusCode)
}
