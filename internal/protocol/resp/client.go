package resp

import (
	"bufio"
	"bytes"
	"fmt"
	"strconv"
	"strings"
)

// AppendCommand appends a command as an array of bulk strings.
func AppendCommand[T string | []byte](dst []byte, args []T) []byte {
	dst = AppendArray(dst, len(args))
	for _, arg := range args {
		dst = AppendBulk(dst, arg)
	}
	return dst
}

// ErrorReply is the text of an error reply, starting with its code.
type ErrorReply string

func (e ErrorReply) Error() string { return string(e) }

// ReadReply reads one RESP2 value and returns it as nil, an int64, a string, an [ErrorReply] or a []any of these. Simple strings
// and errors must fit into r's buffer.
func ReadReply(r *bufio.Reader) (any, error) {
	kind, text, n, err := readReplyLine(r)
	switch {
	case err != nil:
		return nil, err
	case kind == '+':
		return string(text), nil
	case kind == '-':
		return ErrorReply(text), nil
	case kind == ':':
		return n, nil
	case n == -1:
		return nil, nil
	case kind == '$':
		var s strings.Builder
		err := readBulk(r, n, func(chunk []byte) { s.Write(chunk) })
		return s.String(), err
	}
	elements := []any{}
	for range n {
		element, err := ReadReply(r)
		if err != nil {
			return nil, err
		}
		elements = append(elements, element)
	}
	return elements, nil
}

// ParseReply is like [ReadReply] for a slice that must contain exactly one value.
func ParseReply(b []byte) (any, error) {
	r := bufio.NewReaderSize(bytes.NewReader(b), len(b))
	v, err := ReadReply(r)
	if err != nil || r.Buffered() > 0 {
		return nil, invalidReply(b)
	}
	return v, nil
}

// SkipReply discards one RESP2 value without allocating. If the value contains error replies, it returns the last [ErrorReply].
func SkipReply(r *bufio.Reader) (last error) {
	for pending := int64(1); pending > 0; pending-- {
		kind, text, n, err := readReplyLine(r)
		switch {
		case err != nil:
			return err
		case kind == '-':
			last = ErrorReply(text)
		case kind == '*':
			pending += max(n, 0)
		case kind == '$' && n >= 0:
			if err := readBulk(r, n, func([]byte) {}); err != nil {
				return err
			}
		}
	}
	return last
}

// readReplyLine reads the first line of a value. text is valid until the next read. n is the value of an integer, or the length
// of a bulk string or an array, which is -1 for null.
func readReplyLine(r *bufio.Reader) (kind byte, text []byte, n int64, _ error) {
	line, err := r.ReadSlice('\n')
	if err != nil {
		return 0, nil, 0, err
	}
	kind = line[0]
	text, ok := bytes.CutSuffix(line[1:], []byte("\r\n"))
	switch kind {
	case '+', '-':
	case ':':
		n, err = strconv.ParseInt(string(text), 10, 64)
	case '$', '*':
		n, err = strconv.ParseInt(string(text), 10, 32)
		ok = ok && n >= -1
	default:
		ok = false
	}
	if !ok || err != nil {
		return 0, nil, 0, invalidReply(line)
	}
	return kind, text, n, nil
}

// readBulk passes the body of a bulk string to consume in chunks, so that a corrupt length cannot cause a large allocation.
func readBulk(r *bufio.Reader, length int64, consume func(chunk []byte)) error {
	for remaining := int(length); remaining > 0; {
		chunk, err := r.Peek(min(remaining, r.Size()))
		if err != nil {
			return err
		}
		consume(chunk)
		remaining -= len(chunk)
		_, _ = r.Discard(len(chunk)) // cannot fail after Peek
	}
	end, err := r.ReadSlice('\n')
	if err == nil && string(end) != "\r\n" {
		return invalidReply(end)
	}
	return err
}

func invalidReply(b []byte) error { return fmt.Errorf("invalid RESP response: %.100q", b) }
