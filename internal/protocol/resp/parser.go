package resp

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
)

const (
	headerBytesMax = 32        // "*3\r\n" or "$5\r\n", with room for zeros in front
	lineBytesMax   = 64 << 10  // a plain line of text
	wordsMax       = 1 << 20   // of one command, its name included
	bulkBytesMax   = 512 << 20 // of one word, even in a command that is skipped
	wordsKeep      = 64        // Forget frees a larger slice of words
)

// ProtocolError is the last answer on a connection: where the client's next command begins is not known, so the
// connection has to be closed.
type ProtocolError string

func (e ProtocolError) Error() string { return "ERR Protocol error: " + string(e) }

// ErrTooLarge says that the words of a command have more bytes than are allowed. The command was skipped.
var ErrTooLarge = errors.New("the command is too large")

// Parser splits a stream into commands. It checks headers as they arrive: an oversized command is skipped without being
// buffered, and a command that arrives in pieces is not parsed from its start each time.
type Parser struct {
	bytesMax int // the most that all words of one command may have together

	scan  scanState
	words [][]byte // memory for the words of the last command
}

// scanState is how far the parser has come in an unfinished command.
type scanState struct {
	at      int   // bytes already scanned, from the start of what remains of the command
	counted bool  // the header that counts the words was seen
	count   int   // of the words
	left    int   // words that are still to come
	total   int   // bytes of the words so far
	refused error // why the command is skipped; nil = it is not
}

// NewParser makes a parser of commands whose words have at most bytesMax bytes together.
func NewParser(bytesMax int) Parser { return Parser{bytesMax: bytesMax} }

// Limit changes how many bytes the words of the commands that come next may have.
func (p *Parser) Limit(bytesMax int) { p.bytesMax = bytesMax }

// Next returns the first command of buffer and its size there. Size 0 means that more has to arrive. A command without
// words is to be ignored; it may be a part of one that is skipped. The words alias buffer, and the slice of them is
// only valid until the next call.
//
// After a ProtocolError the parser is of no use. Any other error says why a command was skipped. It is returned once,
// with the size of the command's last piece.
func (p *Parser) Next(buffer []byte) (words [][]byte, size int, err error) {
	switch {
	case len(buffer) == 0:
		return nil, 0, nil
	case p.scan.counted || buffer[0] == '*':
		return p.nextArray(buffer)
	case buffer[0] == '$':
		return nil, 0, ProtocolError("expected '*', got '$'")
	}
	return p.nextLine(buffer)
}

// Skip makes the parser skip the current command; Next returns why when the command ends. It reports false if the end
// cannot be found: the number of its words has not arrived yet, or it is a plain line.
func (p *Parser) Skip(why error) bool {
	if p.scan.counted && p.scan.refused == nil {
		p.scan.refused = why
	}
	return p.scan.counted
}

// Forget releases the buffer that the words of the last command alias, and of the memory for many words.
func (p *Parser) Forget() {
	if cap(p.words) > wordsKeep {
		p.words = nil
	}
	clear(p.words[:cap(p.words)])
}

// nextLine looks for a line of text.
func (p *Parser) nextLine(buffer []byte) (words [][]byte, size int, err error) {
	end := bytes.IndexByte(buffer[p.scan.at:], '\n')
	length := p.scan.at + end
	if end < 0 {
		length = len(buffer)
	}
	if length > min(lineBytesMax, p.bytesMax) {
		return nil, 0, ProtocolError("too big inline request")
	}
	if end < 0 {
		p.scan.at = len(buffer)
		return nil, 0, nil
	}
	p.scan = scanState{}
	if words, err = SplitLine(bytes.TrimSuffix(buffer[:length], []byte{'\r'})); err != nil {
		return nil, 0, ProtocolError(err.Error())
	}
	return words, length + 1, nil
}

// nextArray looks for an array of bulk strings: "*2\r\n$3\r\nget\r\n$1\r\nk\r\n".
func (p *Parser) nextArray(buffer []byte) (words [][]byte, size int, err error) {
	if !p.scan.counted {
		if words, size = p.usualArray(buffer); size > 0 {
			return words, size, nil
		}
	}
	isWhole, err := p.scanArray(buffer)
	s := &p.scan
	switch {
	case err != nil:
		return nil, 0, err
	case !isWhole && s.refused == nil:
		return nil, 0, nil
	case !isWhole:
		size = min(s.at, len(buffer))
		s.at -= size
		return nil, size, nil
	}
	size, err = s.at, s.refused
	if err == nil && s.count > 0 {
		words, err = p.splitWords(buffer[:size])
	}
	p.scan = scanState{}
	return words, size, err
}

// usualArray reads in one pass what nearly all commands are: complete, correct, and of few words. For any other the size is 0.
func (p *Parser) usualArray(buffer []byte) (words [][]byte, size int) {
	count, rest := usualHeader(buffer, '*')
	if count < 1 || count > min(wordsKeep, p.bytesMax) {
		return nil, 0
	}
	left := min(p.bytesMax, bulkBytesMax)
	for p.words = p.words[:0]; count > 0; count-- {
		length, word := usualHeader(rest, '$')
		if left -= length; length < 0 || left < 0 || len(word) < length+2 || word[length] != '\r' || word[length+1] != '\n' {
			return nil, 0
		}
		p.words, rest = append(p.words, word[:length:length]), word[length+2:]
	}
	return p.words, len(buffer) - len(rest)
}

// usualHeader reads a complete header with one to nine digits, and returns what follows it. For any other the value is -1.
func usualHeader(b []byte, kind byte) (value int, rest []byte) {
	at := 1
	for ; at < min(len(b), 10) && b[at]-'0' <= 9; at++ {
		value = value*10 + int(b[at]-'0')
	}
	if at == 1 || at+2 > len(b) || b[0] != kind || b[at] != '\r' || b[at+1] != '\n' {
		return -1, nil
	}
	return value, b[at+2:]
}

// scanArray continues to scan the headers of a command and reports whether all of it has arrived.
func (p *Parser) scanArray(buffer []byte) (isWhole bool, err error) {
	s := &p.scan
	if !s.counted {
		count, n, ok := scanHeader(buffer)
		if !ok || count > wordsMax {
			return false, ProtocolError("invalid multibulk length")
		}
		if n == 0 {
			return false, nil
		}
		s.counted, s.count, s.left, s.at = true, count, max(count, 0), n
		if count > p.bytesMax { // every word takes at least a byte in any encoding
			s.refused = ErrTooLarge
		}
	}
	for s.left > 0 && s.at < len(buffer) {
		header := buffer[s.at:]
		if header[0] != '$' {
			return false, ProtocolError(fmt.Sprintf("expected '$', got '%c'", header[0]))
		}
		length, n, ok := scanHeader(header)
		if !ok || length < 0 || length > bulkBytesMax {
			return false, ProtocolError("invalid bulk length")
		}
		if n == 0 {
			return false, nil
		}
		s.left--
		if s.total = min(s.total+length, bulkBytesMax); s.total > p.bytesMax && s.refused == nil {
			s.refused = ErrTooLarge
		}
		s.at += n + length + len("\r\n")
	}
	return s.left == 0 && s.at <= len(buffer), nil
}

// splitWords returns the words of a complete command, whose headers have been checked.
func (p *Parser) splitWords(command []byte) ([][]byte, error) {
	words := p.words[:0]
	rest := command[bytes.IndexByte(command, '\n')+1:]
	for len(rest) > 0 {
		length, n, _ := scanHeader(rest)
		end := n + length
		if rest[end] != '\r' || rest[end+1] != '\n' {
			return nil, ProtocolError("invalid bulk length")
		}
		words = append(words, rest[n:end:end])
		rest = rest[end+len("\r\n"):]
	}
	p.words = words
	return words, nil
}

// scanHeader reads "*3\r\n" or "$5\r\n"; size is 0 when the end of the line has not come yet.
func scanHeader(b []byte) (value, size int, ok bool) {
	b = b[:min(len(b), headerBytesMax)]
	end := bytes.IndexByte(b, '\n')
	if end < 0 {
		return 0, 0, len(b) < headerBytesMax
	}
	if end < 2 || b[end-1] != '\r' {
		return 0, 0, false
	}
	value, ok = scanInteger(b[1 : end-1])
	return value, end + 1, ok
}

// scanInteger parses an integer of up to 31 bits, which is far above every limit.
func scanInteger(text []byte) (int, bool) {
	digits, isNegative := bytes.CutPrefix(text, []byte("-"))
	n, err := strconv.ParseUint(string(digits), 10, 31) // unlike ParseInt, it rejects a plus sign
	if isNegative {
		return -int(n), err == nil
	}
	return int(n), err == nil
}
