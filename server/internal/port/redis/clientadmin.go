package redis

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/metrics"
	"github.com/connectraft/connect/server/internal/request/socket"
)

// This file implements the CLIENT subcommands that affect other connections to this node. Admins can access all connections, and
// other users only their own. KILL and UNBLOCK require write permission.

var (
	errNotInteger = errors.New("ERR value is not an integer or out of range")
	errUnblocked  = errors.New("UNBLOCKED client unblocked via CLIENT UNBLOCK")
)

type clientFilter func(*clientEntry, *clientInfo) bool

// findClients returns the accessible clients that match all filters, including the caller.
func (c *connection) findClients(filters ...clientFilter) []*clientEntry {
	c.publishInfo()
	return slices.DeleteFunc(c.clients.all(), func(l *clientEntry) bool {
		info := l.read()
		return !c.mayAccess(&info) || slices.ContainsFunc(filters, func(passes clientFilter) bool { return !passes(l, &info) })
	})
}

func (c *link) mayAccess(other *clientInfo) bool {
	return other.user == c.client.grant.User() || c.backend.Auth.Role(&c.client.grant) == access.Admin
}

func (c *connection) permitWrite(command string) error {
	spec := commands.Spec{Name: command, Kind: commands.Write}
	return c.backend.Auth.Permit(metrics.PortClient, c.conn.RemoteAddr(), &c.client.grant, &spec)
}

func (c *connection) clientList(dst []byte, args [][]byte) []byte {
	filter, err := parseListFilter(args)
	if err != nil {
		return resp.AppendError(dst, err.Error())
	}
	if len(dst) > responseBytesMax { // a transaction may repeat the command any number of times
		return resp.AppendError(dst, answersTooLarge)
	}
	var lines strings.Builder
	for _, l := range c.findClients(filter) {
		lines.WriteString(l.line())
	}
	return c.client.version.AppendVerbatim(dst, lines.String())
}

func parseListFilter(args [][]byte) (clientFilter, error) {
	switch {
	case len(args) == 0:
		return func(*clientEntry, *clientInfo) bool { return true }, nil
	case len(args) == 2 && is(args[0], "type"):
		return parseClientType(args[1])
	case len(args) < 2 || !is(args[0], "id"):
		return nil, errSyntax
	}
	ids := make(map[int64]bool)
	for _, arg := range args[1:] {
		id, err := strconv.ParseInt(string(arg), 10, 64)
		if err != nil {
			return nil, errors.New("ERR Invalid client ID")
		}
		ids[id] = true
	}
	return func(l *clientEntry, _ *clientInfo) bool { return ids[l.id] }, nil
}

func parseClientType(arg []byte) (clientFilter, error) {
	switch name := strings.ToLower(string(arg)); name {
	case "normal", "pubsub":
		return func(_ *clientEntry, f *clientInfo) bool { return f.isSubscriber() == (name == "pubsub") }, nil
	case "master", "replica", "slave": // members use the peer port
		return func(*clientEntry, *clientInfo) bool { return false }, nil
	}
	return nil, fmt.Errorf("ERR Unknown client type '%.*s'", commands.EchoBytes, arg)
}

// clientKill implements both forms of CLIENT KILL: by address and by filters.
func (c *connection) clientKill(dst []byte, args [][]byte) []byte {
	isAddress := len(args) == 1
	if isAddress {
		args = [][]byte{[]byte("addr"), args[0], []byte("skipme"), []byte("no")}
	}
	filters, err := parseKillFilters(&c.listing, args)
	if err = cmp.Or(c.permitWrite("client|kill"), err); err != nil {
		return resp.AppendError(dst, err.Error())
	}
	killed := c.findClients(filters...)
	for _, l := range killed {
		if c.clients.remove(l); l == &c.listing {
			c.closing = true
		} else {
			_ = socket.Underlying(l.conn).Close() // the TLS close alert could block
		}
	}
	switch {
	case !isAddress:
		return resp.AppendInt(dst, int64(len(killed)))
	case len(killed) == 0:
		return resp.AppendError(dst, "ERR No such client")
	}
	return resp.AppendOK(dst)
}

// parseKillFilters parses name-value pairs. As in Redis, the last value for a name wins.
func parseKillFilters(self *clientEntry, args [][]byte) (filters []clientFilter, err error) {
	if len(args)%2 != 0 {
		return nil, errSyntax
	}
	values := map[string][]byte{"skipme": []byte("yes")}
	for pair := range slices.Chunk(args, 2) {
		values[strings.ToLower(string(pair[0]))] = pair[1]
	}
	for name, value := range values {
		filter, err := parseKillFilter(self, name, value)
		if err != nil {
			return nil, err
		}
		filters = append(filters, filter)
	}
	return filters, nil
}

func parseKillFilter(self *clientEntry, name string, value []byte) (clientFilter, error) {
	switch {
	case name == "id":
		id, err := strconv.ParseInt(string(value), 10, 64)
		if err != nil || id < 1 {
			return nil, errors.New("ERR client-id should be greater than 0")
		}
		return func(l *clientEntry, _ *clientInfo) bool { return l.id == id }, nil
	case name == "type":
		return parseClientType(value)
	case name == "addr":
		return func(l *clientEntry, _ *clientInfo) bool { return l.conn.RemoteAddr().String() == string(value) }, nil
	case name == "laddr":
		return func(l *clientEntry, _ *clientInfo) bool { return l.conn.LocalAddr().String() == string(value) }, nil
	case name == "user":
		return func(_ *clientEntry, f *clientInfo) bool { return cmp.Or(f.user, defaultUser) == string(value) }, nil
	case name == "skipme" && (is(value, "yes") || is(value, "no")):
		return func(l *clientEntry, _ *clientInfo) bool { return l != self || is(value, "no") }, nil
	}
	return nil, errSyntax
}

func (c *connection) clientUnblock(dst []byte, args [][]byte) []byte {
	if err := c.permitWrite("client|unblock"); err != nil {
		return resp.AppendError(dst, err.Error())
	}
	var reason error
	if len(args) == 2 && is(args[1], "error") {
		reason = errUnblocked
	} else if len(args) == 2 && !is(args[1], "timeout") {
		return resp.AppendError(dst, "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
	}
	id, err := strconv.ParseInt(string(args[0]), 10, 64)
	if err != nil {
		return resp.AppendError(dst, errNotInteger.Error())
	}
	if l := c.clients.find(id); l != nil && c.mayAccess(new(l.read())) && l.tryUnblock(reason) {
		return resp.AppendInt(dst, 1)
	}
	return resp.AppendInt(dst, 0)
}
