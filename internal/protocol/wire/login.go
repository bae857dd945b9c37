package wire

import (
	"math"

	"github.com/connectraft/connect/internal/system/codec"
)

// LoginGroup is another group that never exists. A read of it shows who the client is. A server that asks nobody
// who he is answers as for any group that it does not have, so a client can be given a password before the servers
// want one.
const LoginGroup = math.MaxUint64 - 1

// The payload of a login is the name of the user, with its length as a varint, and the password:
//
//	+------+-- - --+-- - - --+
//	| size |  user | password
//	+------+-- - --+-- - - --+

// Login returns the request by which a client shows who it is. Its connection has to be the one of the requests
// that follow.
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
