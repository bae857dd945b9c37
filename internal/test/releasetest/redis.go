package releasetest

import (
	"errors"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// RedisRead is a read in a recording of example/kv.
type RedisRead struct {
	Commands []string `json:"commands"` // the arguments of Redis
	Reply    string   `json:"reply"`    // its result
}

// Redis sends inline commands on one connection, and stops at the first error reply. It returns the
// last reply: the content of a one-line bulk string, or else the first line, such as ":5" or "$-1".
func Redis(t testing.TB, address string, commands ...string) (reply string, _ error) {
	socket, err := nettest.Dial(t, address)
	if err != nil {
		return "", err
	}
	defer socket.Close()

	conn := resptest.New(socket)
	for _, command := range commands {
		reply, err = conn.Do(command, waittest.Timeout)
		switch {
		case strings.HasPrefix(reply, "-"):
			err = errors.New(command + ": " + reply)
		case strings.HasPrefix(reply, "$") && reply != "$-1":
			reply, err = conn.ReadLine()
		}
		if err != nil {
			return "", err
		}
	}
	return reply, nil
}
