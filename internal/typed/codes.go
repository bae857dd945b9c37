package typed

import (
	"bytes"
	"slices"

	"github.com/connectraft/connect/internal/system/codec"
)

// clusterCodes are the codes with which the cluster tells a client what became of its command: those in the table of
// docs/errors.md. ERR is not among them, because services use it too. Neither are the codes of the binary protocol alone,
// whose clients go by a status, nor MEMORYFULL and QUEUETIMEOUT: programs written for 0.3 may use these, and must keep working.
var clusterCodes = [...]string{"CLOSED", "CLUSTERDOWN", "DISKFULL", "EXECABORT", "FAILED", "FOLLOWLIMIT", "NOAUTH", "NOGROUP",
	"NOPERM", "NOPROTO", "NOTLEADER", "OVERLOADED", "TOOLARGE", "UNKNOWN", "UPGRADING", "WRONGPASS"}

// redisRefusals are those of clusterCodes that a RESP service may answer with, as Redis does: the first release had left them
// to services, and no client sends a write again because of them.
var redisRefusals = [...]string{"EXECABORT", "NOAUTH", "NOPERM", "NOPROTO", "WRONGPASS"}

// isAboutConsumers reports whether an error in RESP is one of those with which Redis says that a stream has no such consumer group.
// They share their code with the cluster, and client libraries look for it, so a RESP service may answer with them too.
func isAboutConsumers(answer []byte) bool {
	return bytes.HasPrefix(answer, []byte("-NOGROUP No such ")) || bytes.HasPrefix(answer, []byte("-NOGROUP the consumer group "))
}

// ClusterCodes returns the codes that are not for errors of a service, sorted.
func ClusterCodes() []string { return slices.Clone(clusterCodes[:]) }

// IsClusterCode reports whether a code is one of ClusterCodes.
func IsClusterCode(code string) bool { return slices.Contains(clusterCodes[:], code) }

// IsError reports whether a response, typed or in RESP, is an error of the service.
func IsError(response []byte) bool {
	return len(response) > 0 && (response[0] == answerError || response[0] == '-')
}

// ClusterCodeIn returns the code of an answer, typed or in RESP, if it is an error with one of ClusterCodes, and otherwise "".
// In RESP, redisRefusals and errors about consumer groups do not count.
func ClusterCodeIn(answer []byte) string {
	var code []byte
	switch {
	case len(answer) == 0:
		return ""
	case answer[0] == answerError:
		r := codec.NewReader(answer[1:])
		code = r.Bytes()
	case answer[0] == '-':
		code = answer[1:max(1, bytes.IndexAny(answer, " \r"))]
		if slices.Contains(redisRefusals[:], string(code)) || isAboutConsumers(answer) {
			return ""
		}
	default:
		return ""
	}
	if !IsClusterCode(string(code)) {
		return ""
	}
	return string(code)
}

// ForClient returns the failure as a client gets it: a code of the cluster moves into the text. This happens after the state
// machine has answered, because nodes compare their answers, and those of older releases keep the code.
func (f *Failure) ForClient() *Failure {
	if f == nil || !IsClusterCode(f.Code) {
		return f
	}
	return &Failure{Code: "ERR", Text: f.Code + " " + f.Text}
}
