package redis

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/server/internal/commands"
)

// Every member acts as a sentinel that reports itself as the master; see members.go. It reports no replicas, so libraries read from
// the master.

// isSentinelEvent reports whether libraries treat messages on a channel as sentinel events. They would connect to any address in
// such a message and send their password. Any user with write access can publish, so these messages are dropped.
func isSentinelEvent(channel string) bool {
	switch channel {
	case "+switch-master", "+sentinel", "+reboot", "+slave", "+sdown", "-sdown":
		return true
	}
	return false
}

// masterNames returns the accepted master names: the cluster ID and the conventional default.
func (t topology) masterNames() []string {
	return slices.Compact([]string{t.backend.Config.Cluster.ID, "mymaster"})
}

// handleSentinel implements the SENTINEL subcommands that client libraries use.
func handleSentinel(c *connection, dst []byte, argv [][]byte) []byte {
	t := topology{c.backend, c.conn.LocalAddr()}
	subcommand, list := strings.ToLower(string(argv[1])), []any{}
	switch {
	case subcommand == "masters" && len(argv) == 2:
		for _, name := range t.masterNames() {
			list = append(list, t.describeMaster(name))
		}
	case len(argv) != 3 || !slices.Contains([]string{"master", "get-master-addr-by-name", "sentinels", "replicas", "slaves"}, subcommand):
		return unknownSubcommand(dst, argv)
	case !slices.Contains(t.masterNames(), string(argv[2])):
		return resp.AppendError(dst, "ERR No such master with that name: want "+strings.Join(t.masterNames(), " or "))
	case !t.canBeMaster():
		return resp.AppendError(dst, nodeIsDown)
	case subcommand == "master":
		return commands.AppendTree(dst, c.client.version, t.describeMaster(string(argv[2])))
	case subcommand == "get-master-addr-by-name":
		self := t.self()
		list = []any{self.host, fmt.Sprint(self.port)}
	case subcommand == "sentinels":
		for _, e := range t.otherMembers() {
			list = append(list, e.describe(e.id, "sentinel"))
		}
	}
	return commands.AppendTree(dst, c.client.version, list)
}

func (t topology) describeMaster(name string) []jsonform.Member {
	flags := "master"
	if !t.canBeMaster() {
		flags += ",s_down" // redis-py tries the next sentinel on this flag, but not on an error
	}
	return append(t.self().describe(name, flags),
		fields("num-slaves", "0", "num-other-sentinels", strconv.Itoa(len(t.otherMembers())), "config-epoch", "0")...)
}

func (e endpoint) describe(name, flags string) []jsonform.Member {
	return fields("name", name, "ip", e.host, "port", fmt.Sprint(e.port), "runid", e.id, "flags", flags)
}

// handleRole implements ROLE, which clients use to verify the master reported by a sentinel.
func handleRole(c *connection, dst []byte, _ [][]byte) []byte {
	return commands.AppendTree(dst, c.client.version, []any{"master", c.backend.DefaultGroup.Status().Applied, []any{}})
}
