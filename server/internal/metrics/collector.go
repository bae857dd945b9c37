package metrics

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/internal/system/memory"
	"github.com/connectraft/connect/node"
)

// groupSeriesMax is up to how many groups each has its own series in /metrics. More groups are summed, because each
// takes some 40 lines of every scrape, with their comments.
const groupSeriesMax = 100

// NodeCollector reads what raft, the log and the transport count at the moment of a scrape.
type NodeCollector struct {
	Node         *node.Node
	Certificates *certs.Keeper // nil = no TLS
	Heap         *memory.Monitor
	Dir          string   // of its data
	Groups       []uint64 // that were asked for; nil = all, summed if there are many
	// OperatorExpires is the end of the certificate that came with the scrape; zero = there was none.
	OperatorExpires time.Time
}

var _ prometheus.Collector = NodeCollector{}

// Describe says nothing: the set of groups and peers is only known when they are read.
func (c NodeCollector) Describe(chan<- *prometheus.Desc) {}

// Collect reads everything once.
func (c NodeCollector) Collect(metrics chan<- prometheus.Metric) {
	c.collectGroups(metrics)
	c.collectLog(metrics)
	c.collectMemory(metrics)
	c.collectPeers(metrics)
	c.collectClocks(metrics)
	c.collectSlowness(metrics)
	c.collectCertificates(metrics)
}

func (c NodeCollector) collectMemory(metrics chan<- prometheus.Metric) {
	plain := sample{metrics: metrics}
	plain.gauge("connect_memory_live_bytes", "Live heap and stacks, as of the last garbage collection.", float64(c.Heap.Live()))
	plain.gauge("connect_memory_limit_bytes", "The memory limit of the node; 0 if it has none.", float64(c.Heap.Limit()))
	plain.gauge("connect_memory_full", "1 while writes are rejected because this node is near its memory limit.", zeroOrOne(c.Heap.Full()))
}

func (c NodeCollector) collectCertificates(metrics chan<- prometheus.Metric) {
	if c.Certificates == nil {
		return
	}
	set := c.Certificates.Set()
	desc := prometheus.NewDesc("connect_certificate_expires_timestamp_seconds",
		"When a certificate expires, in seconds since 1970.", []string{"certificate"}, nil)
	for certificate, end := range map[string]time.Time{"node": set.Expires(), "ca": set.CAExpires(), "operator": c.OperatorExpires} {
		if !end.IsZero() {
			metrics <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(end.Unix()), certificate)
		}
	}
}

// collectGroups gives each group a label of its own, or all together the label "all".
func (c NodeCollector) collectGroups(metrics chan<- prometheus.Metric) {
	groups := c.Node.Groups()
	sample{metrics: metrics}.gauge("connect_groups", "Groups that run on this node.", float64(len(groups)))
	apart := len(groups) <= groupSeriesMax || c.Groups != nil
	var sum []groupMetric
	for _, g := range groups {
		if c.Groups != nil && !slices.Contains(c.Groups, g.ID()) {
			continue
		}
		figures := groupMetrics(g)
		switch {
		case apart:
			send(figures, strconv.FormatUint(g.ID(), 10), metrics)
		case sum == nil:
			sum = figures
		default:
			addMetrics(sum, figures)
		}
	}
	send(sum, "all", metrics)
}

// groupMetric is a value of one group, or the sum over all. It is a counter if its name ends with _total, and otherwise
// a gauge.
type groupMetric struct {
	name, help string
	value      float64
}

// addMetrics adds the values of a group to a sum. For ages and durations it keeps the maximum: their sum would only
// tell how many groups there are.
func addMetrics(sum, figures []groupMetric) {
	for i, f := range figures {
		if strings.HasSuffix(f.name, "_seconds") {
			sum[i].value = max(sum[i].value, f.value)
		} else {
			sum[i].value += f.value
		}
	}
}

func send(figures []groupMetric, group string, metrics chan<- prometheus.Metric) {
	label := sample{metrics, "group", group}
	for _, f := range figures {
		if strings.HasSuffix(f.name, "_total") {
			label.counter(f.name, f.help, f.value)
		} else {
			label.gauge(f.name, f.help, f.value)
		}
	}
}

// groupMetrics returns the same metrics in the same order for every group.
func groupMetrics(g *node.Group) []groupMetric {
	s, membership := g.Status(), g.Membership()
	sending, receiving := transferred(g.SnapshotTransfers())
	return []groupMetric{
		{"connect_raft_is_leader", "1 on the leader of the group.", zeroOrOne(s.Role == "leader")},
		{"connect_raft_term", "Raft term.", float64(s.Term)},
		{"connect_raft_commit_index", "Last committed entry that this node knows of.", float64(s.Commit)},
		{"connect_raft_applied_index", "Last entry in the state of this node.", float64(s.Applied)},
		{"connect_raft_first_index", "First entry in the log of this node.", float64(s.FirstIndex)},
		{"connect_raft_last_index", "Last entry in the log of this node.", float64(s.LastIndex)},
		{"connect_raft_snapshot_index", "Last entry in the newest snapshot of this node.",
			float64(s.SnapshotIndex)},
		{"connect_raft_snapshot_bytes", "Size of the newest snapshot of this node.",
			float64(s.SnapshotBytes)},
		{"connect_raft_snapshot_age_seconds", "Age of the state in the newest snapshot of this node.", s.SnapshotAge},
		{"connect_raft_snapshot_took_seconds", "How long the newest snapshot took that this node has written, in all.",
			s.SnapshotTook},
		{"connect_raft_standstill_seconds_total", "Time in which nothing was applied because a snapshot was written.",
			s.Standstill},
		{"connect_raft_snapshot_sending_bytes", "Size of the snapshots that this node is sending to others.",
			sending.all},
		{"connect_raft_snapshot_sending_done_bytes", "What of them has been sent.", sending.done},
		{"connect_raft_snapshot_receiving_bytes", "Size of the snapshots that others are sending to this node.",
			receiving.all},
		{"connect_raft_snapshot_receiving_done_bytes", "What of them is here.", receiving.done},
		{"connect_raft_inflight_commands", "Commands admitted on this node and not finished.",
			float64(s.Inflight)},
		{"connect_raft_failed", "1 when the group stopped on this node; /status says why.",
			zeroOrOne(s.Failed != "")},
		{"connect_raft_differs", "1 when the state here differs from that of another member; /status says which.",
			zeroOrOne(s.Differs != "")},
		{"connect_raft_voters", "Members with a vote, as far as this node knows.",
			float64(len(membership.Voters))},
		{"connect_raft_learners", "Members without a vote, as far as this node knows.",
			float64(len(membership.Learners))},
		{"connect_raft_ready", "1 while the group serves on this node; /readyz says why not.",
			zeroOrOne(g.Ready() == nil)},
	}
}

// progress is how many bytes of snapshot transfers are done, and how many there are in all.
type progress struct{ done, all float64 }

func transferred(transfers []node.SnapshotTransfer) (sending, receiving progress) {
	for _, t := range transfers {
		to := &receiving
		if t.Sending {
			to = &sending
		}
		to.done += float64(t.Done)
		to.all += float64(t.Bytes)
	}
	return sending, receiving
}

func (c NodeCollector) collectLog(metrics chan<- prometheus.Metric) {
	s, plain := c.Node.LogStats(), sample{metrics: metrics}
	plain.gauge("connect_log_segments", "Files of the log.", float64(s.Segments))
	plain.gauge("connect_log_disk_bytes", "Size of the files of the log.", float64(s.DiskBytes))
	plain.gauge("connect_log_live_bytes",
		"Bytes of entries in the log that groups still need.", float64(s.LiveBytes))
	plain.gauge("connect_log_full", "1 while the disk has no room for more of the log.",
		zeroOrOne(s.Full))
	plain.gauge("connect_disk_shortage",
		"1 while the node keeps less to save space, 2 while it refuses large commands, 3 while it refuses all.",
		float64(c.Node.DiskShortage()))
	if disk := DiskOf(c.Dir); disk.FreeBytes >= 0 {
		plain.gauge("connect_disk_free_bytes", "Room on the file system of the data directory.",
			float64(disk.FreeBytes))
	}
	plain.counter("connect_log_syncs_total", "Syncs of the log.", float64(s.Syncs))
	plain.counter("connect_log_sync_seconds_total", "Time spent in syncs of the log.",
		s.SyncTime.Seconds())
	plain.counter("connect_log_rotations_total", "Changes to a new file of the log.",
		float64(s.Rotations))
}

func (c NodeCollector) collectPeers(metrics chan<- prometheus.Metric) {
	for _, s := range c.Node.Peers() {
		label := sample{metrics, "peer", strconv.FormatUint(s.ID, 10)}
		label.gauge("connect_peer_connected", "1 while messages can be sent to the peer.",
			zeroOrOne(s.Connected))
		label.gauge("connect_peer_queue_bytes", "Bytes that wait to be sent to the peer.",
			float64(s.QueueBytes))
		label.counter("connect_peer_sent_bytes_total", "Bytes sent to the peer.",
			float64(s.SentBytes))
		label.counter("connect_peer_sent_frames_total", "Frames sent to the peer.",
			float64(s.SentFrames))
		label.counter("connect_peer_received_bytes_total", "Bytes received from the peer.",
			float64(s.ReceivedBytes))
		label.counter("connect_peer_received_frames_total", "Frames received from the peer.",
			float64(s.ReceivedFrames))
		label.counter("connect_peer_dropped_frames_total",
			"Frames for the peer that were dropped; raft sends again what matters.",
			float64(s.Drops))
		label.counter("connect_peer_damaged_total",
			"Connections from the peer that ended with a damaged frame.", float64(s.Damaged))
	}
}

func (c NodeCollector) collectSlowness(metrics chan<- prometheus.Metric) {
	s := c.Node.Slowness()
	for _, cause := range []string{node.SlowDisk, node.SlowProcessor} {
		sample{metrics, "cause", cause}.gauge("connect_slow",
			"1 while this node waits much longer for its disk or a processor than a majority of the members.",
			zeroOrOne(s != nil && s.Cause == cause))
	}
}

func (c NodeCollector) collectClocks(metrics chan<- prometheus.Metric) {
	for id, ahead := range c.Node.ClockOffsets() {
		sample{metrics, "peer", strconv.FormatUint(id, 10)}.gauge("connect_peer_clock_offset_seconds",
			"How far the wall clock of the peer is ahead of that of this node.", ahead.Seconds())
	}
}

// sample makes metrics with one label, or none when label is empty.
type sample struct {
	metrics      chan<- prometheus.Metric
	label, value string
}

func (s sample) gauge(name, help string, value float64) {
	s.send(name, help, prometheus.GaugeValue, value)
}

func (s sample) counter(name, help string, value float64) {
	s.send(name, help, prometheus.CounterValue, value)
}

func (s sample) send(name, help string, kind prometheus.ValueType, value float64) {
	var labels, values []string
	if s.label != "" {
		labels, values = []string{s.label}, []string{s.value}
	}
	desc := prometheus.NewDesc(name, help, labels, nil)
	s.metrics <- prometheus.MustNewConstMetric(desc, kind, value, values...)
}

func zeroOrOne(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
