package typed

import (
	"bytes"
	"slices"

	"github.com/connectraft/connect/internal/system/codec"
)

// clusterCodes are the error codes reserved for reporting a command's outcome; see docs/clients.md. The list excludes ERR, which
// services also use, and codes specific to the binary protocol, whose clients check the status instead. It also excludes
// MEMORYFULL and QUEUETIMEOUT, which services may also return.
var clusterCodes = [...]string{"CLOSED", "CLUSTERDOWN", "DISKFULL", "EXECABORT", "FAILED", "FOLLOWLIMIT", "NOAUTH", "NOGROUP",
	"NOPERM", "NOPROTO", "NOTLEADER", "OVERLOADED", "TOOLARGE", "UNKNOWN", "UPGRADING", "WRONGPASS"}

// redisCodes are reserved codes that a RESP service may still return, as Redis does. They
// never cause a client to retry a write.
var redisCodes = [...]string{"EXECABORT", "NOAUTH", "NOPERM", "NOPROTO", "WRONGPASS"}

// isConsumerGroupError reports whether response is the Redis error for a missing stream consumer group. Its code is reserved, but
// client libraries depend on it, so RESP services may return it.
func isConsumerGroupError(response []byte) bool {
	return bytes.HasPrefix(response, []byte("-NOGROUP No such ")) || bytes.HasPrefix(response, []byte("-NOGROUP the consumer group "))
}

// ClusterCodes returns the sorted error codes that services must not use.
func ClusterCodes() []string { return slices.Clone(clusterCodes[:]) }

// IsClusterCode reports whether a code is one of ClusterCodes.
func IsClusterCode(code string) bool { return slices.Contains(clusterCodes[:], code) }

// ClusterCodeIn returns the reserved error code in a typed or RESP response, or "" if there is none. RESP responses are exempt
// for redisCodes and consumer group errors.
func ClusterCodeIn(response []byte) string {
	var code []byte
	switch {
	case len(response) == 0:
		return ""
	case response[0] == responseError:
		r := codec.NewReader(response[1:])
		code = r.Bytes()
	case response[0] == '-':
		code = response[1:max(1, bytes.IndexAny(response, " \r"))]
		if slices.Contains(redisCodes[:], string(code)) || isConsumerGroupError(response) {
			return ""
		}
	}
	if !IsClusterCode(string(code)) {
		return ""
	}
	return string(code)
}

// ForClient replaces a reserved code with ERR and moves it into the message. This is done outside the state machine, because
// replicas compare their responses, and replays must reproduce them.
func (f *Failure) ForClient() *Failure {
	if f == nil || !IsClusterCode(f.Code) {
		return f
	}
	return &Failure{Code: "ERR", Text: f.Code + " " + f.Text}
}

// ErrorCode returns the code of a typed response, or "" if it is not an error.
func ErrorCode(response []byte) string {
	if len(response) == 0 || response[0] != responseError {
		return ""
	}
	r := codec.NewReader(response[1:])
	return r.String()
}
