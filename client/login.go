package client

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/input"
)

// defaultUser is the user when Options has a password but no user name.
const defaultUser = "default"

// loginBytesMax bounds the answer to a login.
const loginBytesMax = 64 << 10

func (o *Options) hasLogin() bool { return o.User != "" || o.Password != "" }

func (o *Options) login() wire.Frame { return wire.Login(0, cmp.Or(o.User, defaultUser), o.Password) }

// loginFlaw returns what to add to a refusal if the user or the password looks spoiled. They are sent as they are.
func (o *Options) loginFlaw() string {
	if flaw := input.Flaw(o.User); flaw != "" {
		return " Options.User " + flaw + "."
	}
	if flaw := input.SecretFlaw(o.Password); flaw != "" {
		return " Options.Password " + flaw + "."
	}
	return ""
}

// needsLogin reports whether a node wants a new login. It may do so after its users have changed.
func needsLogin(reply *wire.Frame) bool {
	return reply.Status == wire.Refused && string(reply.Payload) == "NOAUTH Authentication required."
}

// greets reports whether a new connection first asks the node if it accepts this client. TLS needs that too: a node
// rejects a client certificate only after the client has finished its handshake.
func (o *Options) greets() bool { return o.hasLogin() || o.TLS != nil }

// logIn authenticates a new connection before anything else is sent, so that no request is sent to a node that rejects
// the client. A rejected password or certificate is a *refusedError.
func (o *Options) logIn(ctx context.Context, socket net.Conn) error {
	if !o.greets() {
		return nil
	}
	stop := context.AfterFunc(ctx, func() { _ = socket.SetDeadline(time.Now()) })
	defer stop()
	if err := socket.SetDeadline(time.Now().Add(dialTime(o.Timeout))); err != nil {
		return err
	}
	greeting := wire.Probe(0)
	if o.hasLogin() {
		greeting = o.login()
	}
	if _, err := socket.Write(wire.AppendFrame(wire.AppendPreamble(nil), greeting)); err != nil {
		return err
	}
	in := bufio.NewReader(socket) // loses no frame: the node sends nothing after the answer
	header, err := in.Peek(wire.LengthBytes)
	if err == nil {
		err = turnedAwayBy(header, in)
	}
	var reply wire.Frame
	if err == nil {
		reply, err = wire.ReadFrame(in, loginBytesMax)
	}
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" { // in the words of crypto/tls
		return &refusedError{socket.RemoteAddr().String(), "ERR the node rejected the client certificate: " +
			alert.Err.Error()}
	}
	if err != nil {
		return fmt.Errorf("%s: login: %w", socket.RemoteAddr(), err)
	}
	switch reply.Status {
	case wire.OK, wire.NoGroup: // a node without users answers NoGroup
	case wire.Refused:
		return &refusedError{socket.RemoteAddr().String(), string(reply.Payload) + o.loginFlaw()}
	default:
		return fmt.Errorf("%s: %s", socket.RemoteAddr(), reply.Payload)
	}
	if !stop() {
		return context.Cause(ctx)
	}
	return socket.SetDeadline(time.Time{})
}
