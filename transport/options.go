package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"

	"github.com/connectraft/connect/internal/system/dial"
)

const (
	defaultQueueBytes    = 64 << 20
	defaultMaxFrameBytes = 64 << 20
	minFrameBytes        = 4 << 10
	// maxFrameBytes keeps lengths and sums of lengths far from the ends of their types.
	maxFrameBytes = 1 << 30
)

// Options configures a Transport. ClusterID, NodeID, Address, Listener and Handler are required.
type Options struct {
	// ClusterID identifies the cluster. Peers with a different ClusterID are rejected.
	ClusterID string
	// NodeID is this node's ID. It must not be zero.
	NodeID uint64
	// Incarnation identifies this node's WAL. It changes when the disk is wiped, so peers can detect that the node has
	// lost its data.
	Incarnation uint64
	// Address is the address that this node advertises to peers in the handshake.
	Address string
	// Listener accepts connections from peers. Start takes ownership of it.
	Listener net.Listener
	// Dial opens connections. Nil means TCP, with names resolved on each call.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// TLS returns the configuration for the next connection; a nil func means plain TCP. Certificates holds this node's
	// certificate, and RootCAs verifies the certificates of peers. A certificate identifies a node by the URI
	// connect://CLUSTER/node/ID; host names are ignored.
	TLS func() *tls.Config
	// TLSOptional also accepts and dials peers without TLS, so that a running cluster can turn TLS on node by
	// node. While it is true, anyone who reaches the listener can pretend to be a node.
	TLSOptional bool
	// Handler receives the messages, requests and snapshots of peers.
	Handler Handler
	// QueueBytes bounds the bytes that wait to be written, per peer and lane. Zero means 64 MiB.
	QueueBytes int64
	// MaxFrameBytes bounds one frame in both directions. A frame that claims to be larger is rejected before
	// memory is allocated for it. Zero means 64 MiB.
	MaxFrameBytes int64
	// SnapshotRate limits the combined rate of all outgoing snapshots, in bytes per second. Zero means no limit.
	SnapshotRate int64
	// Logger logs connection state changes. Nil means slog.Default.
	Logger *slog.Logger
}

func (o Options) withDefaults() Options {
	o.QueueBytes = cmp.Or(o.QueueBytes, defaultQueueBytes)
	o.MaxFrameBytes = cmp.Or(o.MaxFrameBytes, defaultMaxFrameBytes)
	o.Logger = cmp.Or(o.Logger, slog.Default())
	if o.Dial == nil {
		d := &dial.System{Dialer: net.Dialer{Control: reusePort}}
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return d.DialContext(ctx, "tcp", address)
		}
	}
	return o
}

// validate returns all problems, each with field, value and what is allowed.
func (o *Options) validate() error {
	var problems []error
	check := func(ok bool, format string, args ...any) {
		if !ok {
			problems = append(problems, fmt.Errorf("transport: "+format, args...))
		}
	}
	check(o.ClusterID != "" && len(o.ClusterID) <= handshakeStringBytes,
		"ClusterID has %d bytes, must have 1 to %d", len(o.ClusterID), handshakeStringBytes)
	check(o.NodeID != 0, "NodeID must not be 0")
	check(o.Address != "" && len(o.Address) <= handshakeStringBytes,
		"Address has %d bytes, must have 1 to %d", len(o.Address), handshakeStringBytes)
	check(o.Listener != nil, "Listener is missing")
	check(o.Handler != nil, "Handler is missing")
	check(o.QueueBytes > 0, "QueueBytes is %d, must be positive", o.QueueBytes)
	check(o.MaxFrameBytes >= minFrameBytes && o.MaxFrameBytes <= maxFrameBytes,
		"MaxFrameBytes is %d, must be between %d and %d", o.MaxFrameBytes, minFrameBytes, maxFrameBytes)
	check(o.SnapshotRate >= 0, "SnapshotRate is %d, must not be negative", o.SnapshotRate)
	return errors.Join(problems...)
}
