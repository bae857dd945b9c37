package resp

import (
	"encoding/hex"
	"errors"
	"strings"
)

var errQuotes = errors.New("unbalanced quotes in request")

// SplitLine splits an inline command into words as Redis does: at white space, with quotes around words that contain
// some. Within double quotes a backslash begins an escape such as \n or \x41; within single ones only \' does. A zero
// byte ends the line. The words may alias the line.
func SplitLine(line []byte) (words [][]byte, err error) {
	for {
		for len(line) > 0 && isSpace(line[0]) {
			line = line[1:]
		}
		if len(line) == 0 || line[0] == 0 {
			return words, nil
		}
		var word []byte
		if word, line, err = nextWord(line); err != nil {
			return nil, err
		}
		words = append(words, word)
	}
}

func isSpace(b byte) bool { return b == ' ' || '\t' <= b && b <= '\r' }

// nextWord returns the word that a line begins with. Quotes may begin within a word, and end it.
func nextWord(line []byte) (word, rest []byte, err error) {
	for i, b := range line {
		switch {
		case b == 0 || isSpace(b) && b != '\v' && b != '\f':
			return line[:i:i], line[i:], nil
		case b == '"' || b == '\'':
			return quoted(append([]byte{}, line[:i]...), line[i:])
		}
	}
	return line[:len(line):len(line)], nil, nil
}

// quoted appends to word the text between the line's opening quote and the closing one.
func quoted(word, line []byte) (_, rest []byte, err error) {
	quote := line[0]
	for i := 1; i < len(line); i++ {
		b := line[i]
		switch {
		case b == quote:
			rest = line[i+1:]
			if len(rest) > 0 && rest[0] != 0 && !isSpace(rest[0]) {
				return nil, nil, errQuotes
			}
			return word, rest, nil
		case b == 0:
			return nil, nil, errQuotes
		case b == '\\' && quote == '"' && i+1 < len(line) && line[i+1] != 0:
			var size int
			b, size = unescape(line[i+1:])
			i += size
		case b == '\\' && quote == '\'' && i+1 < len(line) && line[i+1] == '\'':
			b = '\''
			i++
		}
		word = append(word, b)
	}
	return nil, nil, errQuotes
}

// unescape returns the byte that an escape stands for, and the size of what follows its backslash.
func unescape(b []byte) (value byte, size int) {
	if len(b) >= 3 && b[0] == 'x' {
		var decoded [1]byte
		if _, err := hex.Decode(decoded[:], b[1:3]); err == nil {
			return decoded[0], 3
		}
	}

	const letters, controls = "nrtba", "\n\r\t\b\a"
	if i := strings.IndexByte(letters, b[0]); i >= 0 {
		return controls[i], 1
	}
	return b[0], 1
}
