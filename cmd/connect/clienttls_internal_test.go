package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/overview"
)

// A suggested command with --admin does not read the cluster file, so it needs an explicit --certs flag.
func TestAdviceIncludesCertsFlag(t *testing.T) {
	dir := t.TempDir()
	if code, _, stderr := runIn(t, dir, "init", "127.0.0.1"); code != cli.ExitOK {
		t.Fatal(stderr)
	}
	_, table, _ := runIn(t, dir, "cert")
	appendTo(t, "cluster.toml", table)
	c := &remote.Cluster{Command: &cobra.Command{}, File: "cluster.toml"}
	if err := c.Locate(); err != nil {
		t.Fatal(err)
	}
	got := c.AdviceText([]overview.Advice{{Situation: "s", Text: "a", Command: "connect member add B --admin C"},
		{Situation: "t", Text: "d", Command: "connect status"}})
	want := "\n  [s] a\n    connect member add B --admin C --certs certs\n  [t] d\n    connect status --config cluster.toml"
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestClientTLS checks that the files from connect cert are located through the cluster file.
func TestClientTLS(t *testing.T) {
	dir := t.TempDir()
	if code, _, stderr := runIn(t, dir, "init", "127.0.0.1"); code != cli.ExitOK {
		t.Fatal(stderr)
	}
	locate := func() *remote.Cluster {
		t.Helper()
		c := &remote.Cluster{Command: new(cobra.Command)}
		if err := c.Locate(); err != nil {
			t.Fatal(err)
		}
		return c
	}
	if plain, err := locate().ClientTLS(); plain != nil || err != nil {
		t.Errorf("without [tls]: %v, %v", plain, err)
	}
	_, table, stderr := runIn(t, dir, "cert")
	if table == "" {
		t.Fatal(stderr)
	}
	appendTo(t, "cluster.toml", table)
	if secure, err := locate().ClientTLS(); err != nil || secure.RootCAs == nil || len(secure.Certificates) != 1 {
		t.Errorf("with [tls]: %v, %v", secure, err)
	}
	if err := os.Remove(filepath.Join("certs", "client.crt")); err != nil {
		t.Fatal(err)
	}
	if secure, err := locate().ClientTLS(); err != nil || secure.RootCAs == nil || len(secure.Certificates) != 0 {
		t.Errorf("without a client certificate: %v, %v", secure, err)
	}
	appendTo(t, "cluster.toml", "clients = \"off\"\n")
	if plain, err := locate().ClientTLS(); plain != nil || err != nil {
		t.Errorf("with clients = off: %v, %v", plain, err)
	}
}
