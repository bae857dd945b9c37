package server_test

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/server"
)

const (
	metricsList     = "testdata/metrics.txt"
	monitoringFiles = "../docs/monitoring/"
)

// metricInfo describes a metric in /metrics or in metricsList.
type metricInfo struct {
	kind   string // counter, gauge or histogram
	labels string // sorted, with commas
}

// Users' dashboards depend on the names, types and labels of the metrics, so metricsList pins them.
func TestExportedMetricsAreStable(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		configs := threeConfigs(t)
		files, _ := writeCertificates(t) // one metric is about the certificate
		files.Peers, files.Clients, files.Operators = "optional", "off", "off"
		configs[0].TLS = files
		openAll(t, configs, counterService)
		if _, err := openClient(t, configs[0].Self().Client).Write(t.Context(), client.Command("incr")); err != nil {
			t.Fatal(err)
		}
		served, listed := metricsIn(metricsText(t, configs[0], "/metrics")), listedMetrics(t)
		_, withEffects := open(t, courierService(new(recipient), deliverByName), "")
		maps.Copy(served, metricsIn(metricsText(t, withEffects, "/metrics")))
		for _, name := range slices.Sorted(maps.Keys(served)) {
			if info, ok := listed[name]; !ok {
				t.Errorf("%s lacks %s, %+v", metricsList, name, served[name])
			} else if info != served[name] {
				t.Errorf("%s lists %s as %+v, want %+v", metricsList, name, info, served[name])
			}
			delete(listed, name)
		}
		for name := range listed {
			t.Errorf("%s lists %s, which /metrics does not have", metricsList, name)
		}
	})
}

// The alert rules, the dashboard and the manual reference only existing metrics.
func TestRulesAndPanelsNameMetricsThatExist(t *testing.T) {
	t.Parallel()
	listed := listedMetrics(t)
	listed["connect_backup_age_seconds"] = metricInfo{kind: "gauge"} // exported by connect backup, not by nodes
	name := regexp.MustCompile(`\bconnect_[a-z_]+`)
	for _, file := range []string{"alerts.yml", "alerts_test.yml", "dashboard.json", "../monitoring.md"} {
		named := name.FindAllString(monitoringFile(t, file), -1)
		if len(named) == 0 {
			t.Errorf("%s names no metric", file)
		}
		for _, series := range named {
			metric := series
			for _, suffix := range []string{"_bucket", "_sum", "_count"} {
				if of := strings.TrimSuffix(series, suffix); listed[of].kind == "histogram" {
					metric = of
				}
			}
			if _, ok := listed[metric]; !ok {
				t.Errorf("%s references the unknown metric %s", file, series)
			}
		}
	}
}

// Prometheus interpolates within a bucket, so a threshold inside one would fire for shorter times.
func TestLatencyThresholdsAreBucketBounds(t *testing.T) {
	t.Parallel()
	quantile := regexp.MustCompile(`rate\((connect_\w+_bucket).*\) > ([0-9.]+)`)
	rules := quantile.FindAllStringSubmatch(monitoringFile(t, "alerts.yml"), -1)
	if len(rules) == 0 {
		t.Fatal("found no rule with a quantile")
	}

	nettest.Virtual(t, func(t *testing.T) {
		_, cfg := open(t, counterService, "")
		served := metricsText(t, cfg, "/metrics")
		for _, rule := range rules {
			bucket := regexp.MustCompile(rule[1] + `\{.*le="` + regexp.QuoteMeta(rule[2]) + `"`)
			if !bucket.MatchString(served) {
				t.Errorf("%s has no bound at the threshold of %s s", rule[1], rule[2])
			}
		}
	})
}

// Each alert has a test and a description, and the manual names only existing alerts.
func TestEveryAlertIsTestedAndDocumented(t *testing.T) {
	t.Parallel()
	rules, tests, page := monitoringFile(t, "alerts.yml"), monitoringFile(t, "alerts_test.yml"), monitoringFile(t, "../monitoring.md")
	names := regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(rules, -1)
	if len(names) == 0 {
		t.Error("there are no alerts")
	}
	for _, name := range names {
		if !strings.Contains(tests, `alertname="`+name[1]+`"`) {
			t.Errorf("alerts_test.yml does not test %s", name[1])
		}
	}
	if described := strings.Count(rules, " description: "); described != len(names) {
		t.Errorf("%d alerts have %d descriptions", len(names), described)
	}
	for _, name := range regexp.MustCompile("`(Connect[A-Z]\\w+)`").FindAllStringSubmatch(page, -1) {
		if !strings.Contains(rules, "- alert: "+name[1]+"\n") {
			t.Errorf("the manual names the unknown alert %s", name[1])
		}
	}
}

// restoring is a counter whose Restore blocks until proceed is closed.
type restoring struct {
	counter
	proceed chan struct{}
}

func (r *restoring) Restore(in io.Reader) error {
	<-r.proceed
	return r.counter.Restore(in)
}

// A node exports metrics during a slow recovery, so that ConnectNodeNotReady fires.
func TestRecoveringNodeExportsMetrics(t *testing.T) {
	t.Parallel()
	s, cfg := open(t, counterService, "")
	dial(t, cfg).expect("incr\r\n", ":1")
	if code, text := operate(t, cfg, "POST", "/v1/snapshots", "{}"); code != http.StatusOK {
		t.Fatalf("snapshot: %d %s", code, text)
	}
	closeServer(t, s)
	porttest.AwaitClosed(t, cfg.Self().Peer, cfg.Self().Client, cfg.Self().Admin)

	proceed := make(chan struct{})
	var opening sync.WaitGroup
	defer opening.Wait()
	defer close(proceed)
	opening.Go(func() {
		s, err := server.Open(cfg, server.RESP(&restoring{proceed: proceed}, server.Write("incr", 1), server.Read("get", 1)), nil)
		if err != nil {
			t.Errorf("open: %v", err)
			return
		}
		closeServer(t, s)
	})
	var served string
	proctest.Within(t, waitMax, "the node exports its group's metrics", func() bool {
		response, err := http.Get("http://" + cfg.Self().Admin + "/metrics")
		if err != nil {
			return false // it does not listen yet
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		served = string(text)
		return err == nil && strings.Contains(served, "\nconnect_groups 1\n")
	})
	if !strings.Contains(served, "\nconnect_raft_ready{group=\"1\"} 0\n") {
		t.Errorf("want connect_raft_ready 0 in:\n%s", served)
	}
}

func TestReadyMetricIsZeroWithoutTheWAL(t *testing.T) {
	t.Parallel()
	if runtime.GOOS == "windows" {
		t.Skip("a directory with open files cannot be renamed")
	}
	nettest.Virtual(t, func(t *testing.T) {
		s, cfg := open(t, counterService, "")
		awaitReady(t, s)

		wal := filepath.Join(cfg.Node.Data, "wal")
		for _, step := range []struct{ from, to, ready, deleted string }{
			{wal, wal + ".away", "0", "1"},
			{wal + ".away", wal, "1", "0"},
		} {
			if err := os.Rename(step.from, step.to); err != nil {
				t.Fatal(err)
			}
			for _, want := range []string{`connect_raft_ready{group="1"} ` + step.ready, "\nconnect_log_deleted " + step.deleted} {
				proctest.Within(t, waitMax, want, func() bool { return strings.Contains(metricsText(t, cfg, "/metrics"), want) })
			}
		}
	})
}

// Prometheus accepts the rules and the expressions of the dashboard, and each alert fires when it should.
func TestPrometheusAcceptsRulesAndPanels(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("not installed: promtool, which comes with Prometheus")
	}
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal([]byte(monitoringFile(t, "dashboard.json")), &dashboard); err != nil {
		t.Fatal(err)
	}
	var rules strings.Builder // each expression of the dashboard becomes a rule that records it
	rules.WriteString("groups:\n  - name: panels\n    rules:\n")
	for i, panel := range dashboard.Panels {
		for j, target := range panel.Targets {
			expression := strings.ReplaceAll(target.Expr, "$__rate_interval", "5m")
			fmt.Fprintf(&rules, "      - record: panel:%d:%d\n        expr: %q\n", i, j, expression)
		}
	}
	panels := filepath.Join(t.TempDir(), "panels.yml")
	if err := os.WriteFile(panels, []byte(rules.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, arguments := range [][]string{{"check", "rules", panels, monitoringFiles + "alerts.yml"},
		{"test", "rules", monitoringFiles + "alerts_test.yml"}} {
		if out, err := exec.Command("promtool", arguments...).CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(arguments, " "), err, out)
		}
	}
}

func monitoringFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(monitoringFiles + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// metricsIn returns the metrics of Connect in a /metrics response.
func metricsIn(text string) map[string]metricInfo {
	metrics := map[string]metricInfo{}
	label := regexp.MustCompile(`([a-z_]+)="`)
	var name, kind string
	for line := range strings.Lines(text) {
		if fields := strings.Fields(line); fields[0] == "#" {
			if name = fields[2]; fields[1] == "TYPE" {
				kind = fields[3]
			}
			continue
		}
		if !strings.HasPrefix(name, "connect_") {
			continue
		}
		var labels []string
		for _, found := range label.FindAllStringSubmatch(line, -1) {
			if found[1] != "le" {
				labels = append(labels, found[1])
			}
		}
		metrics[name] = metricInfo{kind, strings.Join(slices.Sorted(slices.Values(labels)), ",")}
	}
	return metrics
}

// listedMetrics parses metricsList. Each line has a name, a type and any labels.
func listedMetrics(t *testing.T) map[string]metricInfo {
	t.Helper()
	text, err := os.ReadFile(metricsList)
	if err != nil {
		t.Fatal(err)
	}

	metrics := map[string]metricInfo{}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		metrics[fields[0]] = metricInfo{fields[1], strings.Join(slices.Sorted(slices.Values(fields[2:])), ",")}
	}
	return metrics
}
