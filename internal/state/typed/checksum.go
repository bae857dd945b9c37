package typed

import (
	"bytes"
	"strconv"

	"github.com/connectraft/connect/internal/state/txn"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/internal/system/codec"
)

// respError is the first byte of a RESP error. The error code follows, terminated by a space.
const respError = '-'

// ResponseChecksum returns a checksum for comparing a response across replicas. It excludes error messages, which may change between
// versions of the service.
func ResponseChecksum(response []byte) uint64 { return responseSum(response, true) }

// ChecksumWithoutWording is like ResponseChecksum, but also excludes the wording of the strings in a
// result; see value.SumWithoutWording. Data directories store both checksums.
func ChecksumWithoutWording(response []byte) uint64 { return responseSum(response, false) }

func responseSum(response []byte, hasWording bool) uint64 {
	textSum := value.SumWithoutWording
	if hasWording {
		textSum = value.BytesSum
	}

	switch {
	case len(response) == 0:
		return 0
	case response[0] == responseValue:
		return value.EncodedSum(response[1:], textSum)
	case response[0] == responseError:
		r := codec.NewReader(response[1:])
		code, _ := r.Bytes(), r.Bytes()
		if !r.Failed() {
			return value.Mix(value.BytesSum(code), value.EncodedSum(r.Rest(), textSum))
		}
	case response[0] == respError && bytes.HasSuffix(response, []byte("\r\n")):
		response, _, _ = bytes.Cut(response, []byte(" "))
	case txn.IsResponse(response):
		return transactionSum(response, hasWording)
	case !hasWording:
		return respSumWithoutWording(response)
	}
	return value.BytesSum(response)
}

// respSumWithoutWording implements ChecksumWithoutWording for a RESP response.
func respSumWithoutWording(response []byte) (sum uint64) {
	for len(response) > 0 {
		kind := response[0]
		line, rest, _ := bytes.Cut(response[1:], []byte("\r\n"))
		textSum := value.BytesSum
		switch kind {
		case '+':
			textSum = value.SumWithoutWording
		case '$', '=': // the line has the length of the string that follows
			if size, err := strconv.Atoi(string(line)); err == nil && 0 <= size && size <= len(rest)-2 {
				line, rest, textSum = rest[:size], rest[size+2:], value.SumWithoutWording
			}
		case respError:
			line, _, _ = bytes.Cut(line, []byte(" "))
		}
		sum, response = value.Mix(sum+uint64(kind), textSum(line)), rest
	}
	return sum
}

// transactionSum combines the checksums of a transaction's writes. Reads are excluded because they may depend on the clock.
func transactionSum(response []byte, hasWording bool) (sum uint64) {
	responses, _, err := txn.ParseResponses(response)
	if err != nil || len(responses) == 0 {
		return value.BytesSum(response)
	}
	for _, a := range responses {
		if a.Outcome == txn.Written {
			sum = value.Mix(sum, responseSum(a.Bytes, hasWording))
		}
	}
	return sum
}
