package wire

import (
	"math"

	"github.com/connectraft/connect/internal/system/codec"
)

// LoginGroup is a group that never exists, like ProbeGroup. A read of it is a login. A server without users answers as
// for any unknown group, so clients can be given a password before the servers require one.
const LoginGroup = math.MaxUint64 - 1

// TokenExpired is the text of the response to a login with an expired token.
const TokenExpired = "NOAUTH The token has expired."

// The payload of a login is the name of the user, with its length as a varint, and the password:
//
//	+------+-- - --+-- - - --+
//	| size |  user | password
//	+------+-- - --+-- - - --+

// Login returns a login request. It authenticates only the connection on which it is sent.
func Login(id uint64, user, password string) Frame {
	return Frame{ID: id, Kind: Read, Request: Request{Group: LoginGroup},
		Payload: append(codec.AppendString(nil, user), password...)}
}

// IsLogin reports whether a request is one of Login.
func (f *Frame) IsLogin() bool { return f.Kind == Read && f.Group == LoginGroup }

// ParseLogin returns what the payload of a login says.
func ParseLogin(payload []byte) (user, password string, ok bool) {
	d := codec.NewReader(payload)
	user = d.String()
	return user, string(d.Rest()), !d.Failed()
}
