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
	"math"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/system/async"
)

// uploader is the HTTP transport of the SDK's OTLP exporter. The SDK's own, otlptracehttp, links gRPC, which registers debug pages
// on http.DefaultServeMux.
type uploader struct {
	request   *http.Request // the template of each upload
	transport atomic.Pointer[http.Transport]
	timeout   time.Duration // for one batch, including retries
	notBefore time.Time     // from Retry-After; also delays later batches, which the SDK uploads one at a time
}

const backoffMin, backoffMax = 250 * time.Millisecond, 5 * time.Second

var headerName = regexp.MustCompile("^[\\w!#$%&'*+.^`|~-]+$")

// newUploader reads OTEL_EXPORTER_OTLP_*. Its errors omit the URL and the headers, which may contain secrets.
func newUploader() (*uploader, error) {
	name := exporterVariable("ENDPOINT")
	endpoint := cmp.Or(value(name), "http://localhost:4318")
	if !strings.HasPrefix(name, tracesPrefix) {
		endpoint, _ = url.JoinPath(endpoint, "v1/traces") // empty if invalid, which is rejected below
	}
	r, err := http.NewRequest(http.MethodPost, endpoint, nil)
	if err != nil || r.URL.Host == "" || r.URL.User != nil || !slices.Contains([]string{"http", "https"}, r.URL.Scheme) {
		return nil, fmt.Errorf("%s: want an http or https URL without a user, such as http://localhost:4318", name)
	}

	name = exporterVariable("HEADERS")
	for pair := range strings.FieldsFuncSeq(value(name), func(c rune) bool { return c == ',' }) {
		key, escaped, ok := strings.Cut(pair, "=")
		text, err := url.PathUnescape(strings.TrimSpace(escaped))
		key = strings.TrimSpace(key)
		if !ok || err != nil || !headerName.MatchString(key) || strings.ContainsFunc(text, unicode.IsControl) {
			warn("ignoring an item in %s: want name=value pairs, separated by commas, with percent-encoded values", name)
			continue
		}
		r.Header.Add(key, text)
	}
	r.Header.Set("User-Agent", cmp.Or(r.UserAgent(), "Connect OTel-OTLP-Exporter-Go/"+otlptrace.Version()))
	choices(exporterVariable("PROTOCOL"), "http/protobuf") // only warns, because there is no alternative
	r.Header.Set("Content-Type", "application/x-protobuf")
	if slices.Contains(choices(exporterVariable("COMPRESSION"), "gzip", "none"), "gzip") {
		r.Header.Set("Content-Encoding", "gzip")
	}

	timeout := milliseconds(tracesPrefix+"TIMEOUT", nonnegative(generalPrefix+"TIMEOUT", 10_000))
	config, err := loadCertificates()
	u := &uploader{request: r, timeout: cmp.Or(timeout, math.MaxInt32*time.Millisecond)} // 0 means no limit
	u.transport.Store(&http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config, TLSHandshakeTimeout: timeout})
	return u, err
}

// reloadCertificates makes the next request connect with the current files. It keeps the old certificates if the files are unusable.
func (u *uploader) reloadCertificates() error {
	config, err := loadCertificates()
	if err != nil {
		return err
	}
	transport := u.transport.Load().Clone()
	transport.TLSClientConfig = config
	u.transport.Swap(transport).CloseIdleConnections()
	return nil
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
	u.transport.Load().CloseIdleConnections()
	return nil
}

// UploadTraces sends one batch, and retries temporary failures with exponential backoff and jitter.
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
	err = errors.New("the batch timed out before it was sent; the collector may have requested a pause")
	var pause time.Duration
	for backoff := backoffMin; ; backoff = min(2*backoff, backoffMax) {
		if !async.Sleep(ctx, max(pause, time.Until(u.notBefore))) {
			return err
		}
		var isTemporary bool
		isTemporary, err = u.post(ctx, body)
		if err != nil && u.request.URL.Scheme == "https" { // any failure counts, because a proxy may reject a certificate with a status
			err = errors.Join(err, u.reloadCertificates())
		}
		if !isTemporary {
			return err
		}
		pause = backoff/2 + rand.N(backoff)
	}
}

func (u *uploader) post(ctx context.Context, body []byte) (isTemporary bool, _ error) {
	r := u.request.Clone(ctx)
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	response, err := u.transport.Load().RoundTrip(r) // follows no redirect, which could pass the headers to another host
	if err != nil {
		return true, err
	}
	defer response.Body.Close()
	isTemporary, err = checkResponse(response)
	if isTemporary {
		u.notBefore = time.Now().Add(min(retryAfter(response.Header), retryAfterMax))
	}
	return isTemporary, err
}
