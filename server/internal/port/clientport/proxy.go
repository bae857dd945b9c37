package clientport

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/request/socket"
)

// A member that has lost its log cannot serve clients until it has rejoined group 1. Until then it proxies them to another member.
//
// Proxied connections cannot form a cycle. A proxy connects only to active members of group 1. Such a member becomes a proxy only
// by losing its log, which requires a restart and thus closes its connections.
//
// A rejected node with an intact log never proxies: its peers may belong to another cluster with the same ID, and its clients must
// not write there. For the same reason, a proxy connects only to members that dial it. Being configured with a member's ID and
// address does not prove that an empty node is that member.

// memberTimeout limits a status request or a connection attempt to a member.
const memberTimeout = time.Second

// DialMember connects to a member that can serve this node's clients. The caller must pass the connection to Proxy or CancelProxy.
// It returns nil unless this node has lost its log and is rejected by its peers, and also if no member is reachable or the proxy
// limit is reached. The client is then served locally.
func (p *Port) DialMember() net.Conn {
	group := p.backend.DefaultGroup
	if err := group.Ready(); !errors.Is(err, node.ErrRefused) || !errors.Is(err, node.ErrRejoining) && group.Status().LastIndex > 0 {
		return nil
	}
	select {
	case p.proxied <- struct{}{}:
	default:
		return nil
	}
	if id, address := p.search.member(p.ctx, p.backend); address != "" {
		ctx, cancel := context.WithTimeout(p.ctx, memberTimeout)
		defer cancel()
		member, err := p.backend.TLS.DialClient(ctx, id, address)
		if err == nil {
			return member
		}
		p.backend.Logger.Debug("failed to connect to a member to proxy a client", "address", address, "error", err)
	}
	<-p.proxied
	return nil
}

// CancelProxy closes a connection from DialMember that is not passed to Proxy.
func (p *Port) CancelProxy(member net.Conn) {
	_ = member.Close()
	<-p.proxied
}

// Proxy copies data between client and member until both directions are closed. It sends the member the contents of in, followed by
// requests. Half-closed connections are supported.
func (p *Port) Proxy(client, member net.Conn, in *socket.Buffer, requests io.Reader) {
	defer func() { <-p.proxied }()
	defer func() { _ = member.Close() }()
	defer context.AfterFunc(p.ctx, func() { _ = member.Close() })()
	// The member may stop reading while it works on a request, for up to the request timeout.
	deadline := func() time.Time { return time.Now().Add(2 * p.backend.Config.Limits.RequestTimeout) }
	_ = p.ReadUntil(client, time.Time{})
	out := socket.NewBuffer(p.backend.Memory)
	defer out.Release()
	var clientDone atomic.Bool // once the client has finished sending, reads from the member get a deadline
	var wg sync.WaitGroup
	wg.Go(func() {
		relay(client, member, out, func() {
			_ = client.SetWriteDeadline(deadline())
			if clientDone.Load() {
				_ = member.SetReadDeadline(deadline())
			}
		})
		_ = p.ReadUntil(client, time.Now().Add(lingerTimeout)) // as in Linger
	})
	relay(member, requests, in, func() { _ = member.SetWriteDeadline(deadline()) })
	clientDone.Store(true)
	_ = member.SetReadDeadline(deadline())
	wg.Wait()
}

// relay copies the contents of in and then src to dst, until either fails or is closed. It calls beforeWrite before each write.
func relay(dst net.Conn, src io.Reader, in *socket.Buffer, beforeWrite func()) {
	for err := error(nil); err == nil; err = in.Fill(src) {
		beforeWrite()
		if _, err := dst.Write(in.Unread()); err != nil {
			break
		}
		in.Use(len(in.Unread()))
	}
	_ = socket.CloseWrite(dst) // fails if already closed
}
