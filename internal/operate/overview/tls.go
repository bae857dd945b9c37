package overview

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/system/dial"
	"github.com/connectraft/connect/internal/system/errcode"
)

// Situations that concern TLS and certificates.
const (
	CertificateExpired      Situation = "certificate-expired"
	CertificateLacksAddress Situation = "certificate-lacks-address"
	CertificatesRejected    Situation = "certificates-rejected"
	CAMismatch              Situation = "ca-differs"
	TLSFailed               Situation = "tls-fails"
)

const (
	renewCommand = "connect cert --renew"
	replaceCA    = `"Replace the CA" in docs/security.md`
	renewAdvice  = "Renew the certificates on the machine that has the CA key, and copy them to the nodes, which reload them within " +
		"seconds. If the CA key is lost, see " + replaceCA + "."
	alignCAs = "Compare the tls.ca file on all machines, including this one. If a CA rotation is incomplete, put both CAs in each file " +
		"and continue with " + replaceCA + "."
)

// tlsAdvice returns the advice for a failed TLS handshake with the member.
func (r *Row) tlsAdvice() *Advice {
	switch r.code {
	case errcode.CertExpired:
		return &Advice{Situation: CertificateExpired, Text: fmt.Sprintf("Member %d is running, but its certificate has expired. "+
			"Do not restart it. %s", r.ID, renewAdvice), Command: renewCommand}
	case errcode.CAExpired:
		return &Advice{Situation: CertificateExpired, Text: fmt.Sprintf("Member %d is running, but its CA certificate has expired. "+
			"Do not restart it: see %s.", r.ID, replaceCA)}
	case errcode.UntrustedCA:
		return &Advice{Situation: CAMismatch, Text: fmt.Sprintf("Member %d is running, but its certificate is signed by a CA that this "+
			"machine does not trust. %s", r.ID, alignCAs)}
	case errcode.TLSDisabled:
		return &Advice{Situation: TLSFailed, Text: fmt.Sprintf("Member %d runs without TLS on its admin port, but the request used TLS. "+
			"To enable TLS, install its certificates, copy the [tls] table from the other members, and restart it (docs/security.md).", r.ID)}
	case errcode.TLSRequired:
		return &Advice{Situation: TLSFailed, Text: fmt.Sprintf("Member %d requires TLS on its admin port, but this node connected without "+
			"TLS: check [tls] in this node's cluster file (docs/security.md).", r.ID)}
	case errcode.CertNotYetValid:
		return &Advice{Situation: TLSFailed, Text: fmt.Sprintf("Member %d is running, but its certificate is not valid yet: "+
			"check the clock of this machine.", r.ID)}
	}
	return &Advice{Situation: TLSFailed, Text: fmt.Sprintf("Member %d is running, but the TLS handshake failed: check [tls] in the cluster "+
		"file and the certificates of both sides (docs/security.md).", r.ID)}
}

// untrustedPeer returns a peer that the node cannot connect to because of a CA mismatch, or 0. Peer errors have no code.
func untrustedPeer(s *admin.Status) uint64 {
	for _, p := range s.Peers {
		if !p.Connected && strings.Contains(p.LastError, errcode.UntrustedCAText) {
			return p.ID
		}
	}
	return 0
}

// peerCAAdvice returns the advice for a leaderless member that has a CA mismatch with a peer, or nil.
func (r *Row) peerCAAdvice() *Advice {
	peer := untrustedPeer(&r.status)
	if peer == 0 || r.Leader != 0 {
		return nil
	}
	return &Advice{Situation: CAMismatch, Text: fmt.Sprintf("Member %d cannot connect to member %d: one of them does not trust "+
		"the other's CA. %s", r.ID, peer, alignCAs)}
}

// certificateAdvice reports members that have rejected their certificate files, or whose certificate does not cover their client
// address. They count as healthy, because the previous certificates still work, and clients may dial another name.
func certificateAdvice(rows []Row) (list []Advice) {
	for _, r := range rows {
		if r.status.CertificatesRejected {
			list = append(list, Advice{Situation: CertificatesRejected, Member: r.ID, Text: fmt.Sprintf("Member %d has rejected its "+
				"certificate files and is using the previous certificates. Do not restart it: startup would fail. "+
				"Fix the error shown in its log output; the files are reloaded automatically.", r.ID)})
		}
		if r.status.CertificateLacks != "" && r.member {
			list = append(list, Advice{Situation: CertificateLacksAddress, Member: r.ID, Text: fmt.Sprintf("The certificate of member %d "+
				"is not valid for %s, so clients that dial this "+
				"address reject it. %s", r.ID, r.status.CertificateLacks, renewAdvice), Command: renewCommand})
		}
	}
	return list
}

// WithoutCAKey adapts the advice for an operator whose certificate directory lacks the CA key. A command that needs the key would
// fail there, so it is moved into the text.
func (a *Advice) WithoutCAKey(dir string) {
	if a.Command == renewCommand {
		a.Text += fmt.Sprintf(" The CA key is not in %s; on the machine that has the key, run %s.", ShellQuote(dir), renewCommand)
		a.Command = ""
	}
}

// TLSError reports a failed TLS handshake with a running node.
type TLSError struct{ Err error }

func (e *TLSError) Error() string { return e.Err.Error() }
func (e *TLSError) Unwrap() error { return e.Err }

// DialTLS returns a dial function that uses TLS. Handshake errors wrap a [TLSError].
func DialTLS(dialer dial.Dialer, config *tls.Config) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial.TLS(ctx, dialer, address, config)
		if e, ok := errors.AsType[tls.RecordHeaderError](err); ok && e.Conn != nil { // the first record was not TLS
			err = errcode.TLSDisabled.Errorf("%w", err)
		}
		if _, ok := errors.AsType[*net.OpError](err); err != nil && !ok {
			err = &net.OpError{Op: "dial", Net: network, Err: &TLSError{Err: err}} // nothing was sent
		}
		return conn, err
	}
}

// RequiresTLS reports whether a response body is the one that a TLS server sends for a plain HTTP request.
func RequiresTLS(body []byte) bool {
	return bytes.Contains(body, []byte("HTTPS server")) // net/http provides only this text
}
