package redis

import (
	"fmt"
	"os"
	"path"
	"runtime"
	measure "runtime/metrics"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/port/redis/pubsub"
)

// infoSection is a section of the INFO reply. Names match Redis, because client libraries and exporters depend on them.
type infoSection struct {
	name   string
	fields []infoField
}

type infoField struct {
	name  string
	value any
}

// handleInfo returns the requested sections, or all of them by default.
func handleInfo(c *connection, dst []byte, argv [][]byte) []byte {
	var names []string
	for _, arg := range argv[1:] {
		names = append(names, strings.ToLower(string(arg)))
	}
	isAll := len(names) == 0 || slices.Contains(names, "all") || slices.Contains(names, "default") ||
		slices.Contains(names, "everything")
	var b strings.Builder
	for _, section := range c.infoSections() {
		if !isAll && !slices.Contains(names, strings.ToLower(section.name)) {
			continue
		}
		if b.Len() > 0 {
			b.WriteString("\r\n")
		}
		fmt.Fprintf(&b, "# %s\r\n", section.name)
		for _, f := range section.fields {
			fmt.Fprintf(&b, "%s:%v\r\n", f.name, f.value)
		}
	}
	return c.client.version.AppendVerbatim(dst, b.String())
}

func (c *connection) infoSections() []infoSection {
	st, now := c.backend.DefaultGroup.Status(), time.Now()
	uptime := int64(now.Sub(c.backend.Started).Seconds())
	memory := []measure.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/total:bytes"}}
	measure.Read(memory)
	open, accepted := c.port.Connections()
	watches, stats := c.backend.Watches.Stats(), c.pubsub.Stats()
	return []infoSection{
		{"Server", []infoField{
			{"redis_version", redisVersion}, {"redis_mode", "standalone"}, {"connect_version", c.backend.Version},
			{"os", runtime.GOOS + " " + runtime.GOARCH}, {"process_id", os.Getpid()}, {"tcp_port", c.port.Number()},
			{"server_time_usec", now.UnixMicro()}, {"uptime_in_seconds", uptime},
			{"uptime_in_days", uptime / (24 * 3600)}}},
		{"Clients", []infoField{{"connected_clients", open}, {"tracking_clients", stats.Trackers}, {"maxclients", c.port.Limit},
			{"blocked_clients", c.clients.blocked.Load()}}},
		{"Memory", []infoField{{"used_memory", memory[0].Value.Uint64()}, {"used_memory_human", mebibytes(memory[0])},
			{"used_memory_rss", memory[1].Value.Uint64()}, {"used_memory_rss_human", mebibytes(memory[1])},
			{"maxmemory", 0}, {"maxmemory_policy", "noeviction"}}},
		{"Persistence", []infoField{{"loading", 0}, {"aof_enabled", 1}, {"aof_last_write_status", "ok"}}},
		{"Stats", []infoField{{"total_connections_received", accepted},
			{"total_commands_processed", c.backend.Metrics.Processed.Load()},
			{"evicted_keys", 0},
			{"pubsub_channels", stats.Names[pubsub.Channel]}, {"pubsub_patterns", stats.Names[pubsub.Pattern]},
			{"pubsubshard_channels", stats.Names[pubsub.Shard]}, {"tracking_total_keys", stats.Keys},
			{"tracking_total_items", stats.TrackedItems}, {"tracking_total_prefixes", stats.Prefixes}}},
		{"Replication", []infoField{{"role", "master"}, {"connected_slaves", 0}}},
		{"Cluster", []infoField{{"cluster_enabled", c.clusterEnabled()}}},
		{"Subscribers", []infoField{ // watchers on all protocols
			{"subscribers", watches.Count}, {"subscribers_limit", watches.Limit}, {"subscribed_reads", watches.Reads},
			{"subscribed_bytes", watches.Bytes}, {"subscribed_limit_bytes", watches.LimitBytes},
			{"subscribed_read_runs", watches.Runs}, {"subscriber_answers", watches.Updates},
			{"subscribers_refused", watches.Refused}, {"pubsub_and_tracking_bytes", stats.Bytes}}},
		{"Raft", []infoField{
			{"cluster", c.backend.Config.Cluster.ID}, {"node", c.backend.Config.Node.ID},
			{"raft_role", st.Role}, {"raft_leader", st.Leader},
			{"raft_leader_address", c.backend.ClientAddress(st.Leader)}, {"raft_term", st.Term}, {"raft_commit_index", st.Commit},
			{"raft_applied_index", st.Applied}}},
	}
}

func mebibytes(s measure.Sample) string {
	return fmt.Sprintf("%.2fM", float64(s.Value.Uint64())/(1<<20))
}

// handleConfig supports only CONFIG GET, because the configuration comes from the cluster file.
func handleConfig(c *connection, dst []byte, argv [][]byte) []byte {
	switch {
	case is(argv[1], "set"), is(argv[1], "rewrite"), is(argv[1], "resetstat"):
		return resp.AppendError(dst, "ERR only CONFIG GET is supported: edit the cluster file to change the configuration")
	case !is(argv[1], "get"):
		return unknownSubcommand(dst, argv)
	case len(argv) < 3:
		return resp.AppendError(dst, commands.WrongArity("config|get"))
	}
	parameters := slices.DeleteFunc(c.parameters(), func(p infoField) bool {
		return !slices.ContainsFunc(argv[2:], func(pattern []byte) bool {
			matched, err := path.Match(strings.ToLower(string(pattern)), p.name)
			return err == nil && matched
		})
	})
	dst = c.client.version.AppendMap(dst, len(parameters))
	for _, p := range parameters {
		dst = resp.AppendBulk(resp.AppendBulk(dst, p.name), fmt.Sprint(p.value))
	}
	return dst
}

// parameters returns the Redis configuration parameters that apply to this server.
func (c *connection) parameters() []infoField {
	return []infoField{
		{"appendfsync", "always"}, {"appendonly", "yes"}, {"databases", c.databaseCount()},
		{"maxclients", c.port.Limit}, {"maxmemory", 0}, {"maxmemory-policy", "noeviction"}, {"port", c.port.Number()},
		{"proto-max-bulk-len", c.backend.Config.Limits.Command}, {"save", ""}, {"timeout", 0},
	}
}
