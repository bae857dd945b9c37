package typed

import (
	"bytes"

	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/internal/typed/txn"
	"github.com/connectraft/connect/internal/value"
)

// respError is the first byte of a RESP error. The error code follows, terminated by a space.
const respError = '-'

// ResponseChecksum returns a checksum for comparing a response across replicas. It excludes error messages, which may change between
// versions of the service.
func ResponseChecksum(response []byte) uint64 {
	switch {
	case len(response) == 0:
		return 0
	case response[0] == responseValue:
		return value.EncodedSum(response[1:])
	case response[0] == responseError:
		r := codec.NewReader(response[1:])
		code, _ := r.Bytes(), r.Bytes()
		if !r.Failed() {
			return value.Mix(value.BytesSum(code), value.EncodedSum(r.Rest()))
		}
	case response[0] == respError && bytes.HasSuffix(response, []byte("\r\n")):
		response, _, _ = bytes.Cut(response, []byte(" "))
	case txn.IsResponse(response):
		return transactionSum(response)
	}
	return value.BytesSum(response)
}

// transactionSum combines the checksums of a transaction's writes. Reads are excluded because they may depend on the clock.
func transactionSum(response []byte) (sum uint64) {
	responses, _, err := txn.ParseResponses(response)
	if err != nil || len(responses) == 0 {
		return value.BytesSum(response)
	}
	for _, a := range responses {
		if a.Outcome == txn.Written {
			sum = value.Mix(sum, ResponseChecksum(a.Bytes))
		}
	}
	return sum
}
