package server_test

import (
	"bytes"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/server"
)

// postLog requests a change of a node's log level.
func postLog(t *testing.T, cfg *config.Config, body string) (code int, response string) {
	t.Helper()
	r, err := http.Post("http://"+cfg.Self().Admin+"/v1/log", "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	return r.StatusCode, strings.TrimSpace(string(text))
}

// The config and the environment set the log level and format, and an operator can change the level at run time.
func TestLogLevelAndFormat(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "log")
	log, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	p := startProgram(t, writeConfig(t, dir, "[output]\nlevel = \"error\"\nslow_write = \"1ns\"\n"), nil, log,
		"CONNECT_OUTPUT_FORMAT=json")
	p.awaitReady()
	p.do("incr", waitMax)
	text, _ := os.ReadFile(path)
	for line := range bytes.Lines(text) {
		if !bytes.Contains(line, []byte(`"level":"ERROR"`)) { // the disk of a busy machine may have hung for a moment
			t.Errorf("unexpected line at level error: %s", line)
		}
	}
	for _, step := range []struct {
		body, response string
		code           int
	}{
		{`{"level":"warn"}`, `{"level":"warn"}`, http.StatusOK},
		{`{"level":"loud"}`, `want debug, info, warn or error`, http.StatusBadRequest},
		{`{"level":"info"}`, `{"level":"info"}`, http.StatusOK},
	} {
		if code, response := postLog(t, p.cfg, step.body); code != step.code || !strings.Contains(response, step.response) {
			t.Errorf("postLog(%s) = %d, %s", step.body, code, response)
		}
	}
	p.within("a slow write is logged as JSON, with the time of each stage", func() bool {
		p.do("incr", waitMax)
		text, _ := os.ReadFile(path)
		for line := range bytes.Lines(text) {
			var slow struct {
				Msg, Level                    string
				Group, Index                  uint64
				Took, Queue, Replicate, Apply *int64
			}
			if json.Unmarshal(line, &slow) == nil && slow.Msg == "slow write" {
				return slow.Level == "WARN" && slow.Group == 1 && slow.Index > 0 && slow.Took != nil && slow.Queue != nil &&
					slow.Replicate != nil && slow.Apply != nil
			}
		}
		return false
	})
}

// An embedded server's log level can be changed only if Options.Level is set.
func TestLogLevelOfEmbeddedServer(t *testing.T) {
	t.Parallel()
	_, cfg := open(t, counterService, "")
	if code, response := postLog(t, cfg, `{"level":"debug"}`); code != http.StatusNotFound {
		t.Errorf("without Options.Level: %d, %s", code, response)
	}
	cfg, err := config.Load(writeConfig(t, t.TempDir(), ""), config.Overrides{})
	if err != nil {
		t.Fatal(err)
	}
	level := new(slog.LevelVar)
	s, err := server.OpenWith(cfg, counterService(), server.Options{Level: level})
	if err != nil {
		t.Fatal(err)
	}
	defer closeServer(t, s)
	if code, response := postLog(t, cfg, `{"level":"debug"}`); code != http.StatusOK || level.Level() != slog.LevelDebug {
		t.Errorf("postLog = %d, %s, level = %v; want 200 and DEBUG", code, response, level)
	}
}
