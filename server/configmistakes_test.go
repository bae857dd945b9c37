package server_test

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
)

// Earlier releases created a data directory under any name. A node that has its data there must still find it.
func TestExistingDataDirectoryWithUnexpandedVariable(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg, file := anyPort(t), filepath.Join(t.TempDir(), "cluster.toml")
		cfg.Node.Data = filepath.Join(t.TempDir(), "${HOSTNAME}")
		if err := os.WriteFile(file, []byte(cfg.String()), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := config.Load(file, config.Overrides{}); err == nil {
			t.Error("Load accepted an unexpanded variable for a new directory")
		}
		log := new(logBuffer)
		s := openWith(t, cfg, seatsService(), server.Options{Logger: slog.New(slog.NewTextHandler(log, nil))})
		closeServer(t, s)
		if !strings.Contains(log.String(), "the path of the data directory contains an unexpanded variable") {
			t.Errorf("no warning:\n%s", log)
		}
		if loaded, err := config.Load(file, config.Overrides{}); err != nil || loaded.Node.Data != cfg.Node.Data {
			t.Errorf("Load with existing data = %+v, %v", loaded, err)
		}
	})
}

// The cluster file and the data share a directory, but a supervisor starts the node from a different working directory.
func TestARelativeDataDirectoryFromAnotherWorkingDirectory(t *testing.T) {
	home := t.TempDir()
	file := writeConfig(t, home, "")
	start := func(work string) (*program, *logBuffer) {
		t.Chdir(work)
		log := new(logBuffer)
		return startProgram(t, file, nil, log, "CONNECT_NODE_DATA=data"), log
	}
	expectServing := func(p *program, log *logBuffer) {
		p.within("it serves", func() bool { return strings.Contains(log.String(), "serving") })
		p.signal(os.Kill)
		p.end(waitMax)
	}
	expectServing(start(home))

	elsewhere := t.TempDir()
	p, log := start(elsewhere)
	if code := p.end(waitMax); code != 2 || !strings.Contains(log.String(), filepath.Join(home, "data")) {
		t.Errorf("got exit code %d, want 2 and the other directory:\n%s", code, log)
	}
	if created, _ := os.ReadDir(elsewhere); len(created) > 0 {
		t.Errorf("the node has created %v", created)
	}

	// The log next to the file does not matter to another cluster.
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, []byte(strings.Replace(string(text), `"test"`, `"other"`, 1)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	expectServing(start(elsewhere))
}

// Without an ID, connect restore writes to DATA/1. The node's own WAL directory is an empty volume.
func TestNoEmptyStartAboveARestoredDirectory(t *testing.T) {
	data := t.TempDir()
	file, nested, log := writeConfig(t, t.TempDir(), ""), filepath.Join(data, "1"), new(logBuffer)
	p := startProgram(t, file, nil, log, "CONNECT_NODE_DATA="+nested)
	p.within("it serves", func() bool { return strings.Contains(log.String(), "serving") })
	p.signal(os.Kill)
	p.end(waitMax)
	if err := os.MkdirAll(filepath.Join(data, "wal", "lost+found"), 0o700); err != nil {
		t.Fatal(err)
	}

	log = new(logBuffer)
	code := startProgram(t, file, nil, log, "CONNECT_NODE_DATA="+data).end(waitMax)
	if code != 2 || !strings.Contains(log.String(), nested) {
		t.Errorf("got exit code %d, want 2 and the restored directory:\n%s", code, log)
	}
}

func TestClientOptionsWithStrayCharacters(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg, _ := openWithAuth(t, counterService)
		for password, want := range map[string]string{"pass of web": "", "pass of web\n": "Options.Password has a newline"} {
			c := openClientWith(t, client.Options{Addresses: []string{strconv.Quote(cfg.Self().Client) + "\r\n"}, User: "web", Password: password})
			_, err := c.Read(t.Context(), client.Command("get"))
			if want == "" && err != nil || want != "" && (!errors.Is(err, client.ErrRefused) || !strings.Contains(err.Error(), want)) {
				t.Errorf("with the password %q: %v", password, err)
			}
		}
	})
}
