package s3

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// idleTimeout fails a request whose connection transfers no data.
const idleTimeout = 30 * time.Second

// newClient configures a client from the environment. The client retries throttled and failed requests with backoff.
func newClient() (*minio.Core, error) {
	id, secret := os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY")
	if id == "" || secret == "" {
		return nil, errors.New("an s3:// path needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY: see docs/object-stores.md")
	}
	endpoint := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com")
	scheme, host, _ := strings.Cut(strings.TrimSuffix(endpoint, "/"), "://")
	isHTTP := scheme == "https" || scheme == "http"
	if u, err := url.Parse(endpoint); err != nil || !isHTTP || u.Host != host {
		return nil, errors.New("AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL: want https://HOST[:PORT] or http://HOST[:PORT]")
	}
	transport, err := minio.DefaultTransport(scheme == "https")
	if err != nil {
		return nil, err
	}
	dial := transport.DialContext
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		return idleConn{conn}, err
	}
	return minio.NewCore(host, &minio.Options{
		Creds:     credentials.NewStaticV4(id, secret, os.Getenv("AWS_SESSION_TOKEN")),
		Region:    cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
		Secure:    scheme == "https",
		Transport: transport,
	})
}

// idleConn enforces idleTimeout. SetDeadline fails only on a closed connection, which the next call reports.
type idleConn struct{ net.Conn }

func (c idleConn) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(idleTimeout))
	return c.Conn.Read(p)
}

func (c idleConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(idleTimeout))
	return c.Conn.Write(p)
}
