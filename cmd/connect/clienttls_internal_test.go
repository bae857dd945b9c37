package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/overview"
)

// A command that names a member does not read the cluster file, and needs the certificates that this one has found there.
func TestAdviceNamesTheCertificates(t *testing.T) {
	dir := t.TempDir()
	if code, _, stderr := runIn(t, dir, "init", "127.0.0.1"); code != exitGood {
		t.Fatal(stderr)
	}
	_, table, _ := runIn(t, dir, "cert")
	appendTo(t, "cluster.toml", table)
	c := &cluster{Command: &cobra.Command{}, file: "cluster.toml"}
	if err := c.locate(); err != nil {
		t.Fatal(err)
	}
	got := c.adviceText([]overview.Advice{{Situation: "s", Text: "a", Command: "connect member add B --admin C"},
		{Situation: "t", Text: "d", Command: "connect status"}})
	want := "\n  [s] a\n    connect member add B --admin C --certs certs\n  [t] d\n    connect status --config cluster.toml"
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestClientTLS finds what connect cert has made, by the cluster file.
func TestClientTLS(t *testing.T) {
	dir := t.TempDir()
	if code, _, stderr := runIn(t, dir, "init", "127.0.0.1"); code != exitGood {
		t.Fatal(stderr)
	}
	of := func() *cluster {
		t.Helper()
		cfg, err := config.Load("cluster.toml", config.Overrides{NoNode: true})
		if err != nil {
			t.Fatal(err)
		}
		return &cluster{clientCerts: clientCerts(cfg, "")}
	}
	if plain, err := of().clientTLS(); plain != nil || err != nil {
		t.Errorf("without [tls]: %v, %v", plain, err)
	}
	_, table, stderr := runIn(t, dir, "cert")
	if table == "" {
		t.Fatal(stderr)
	}
	appendTo(t, "cluster.toml", table)
	if secure, err := of().clientTLS(); err != nil || secure.RootCAs == nil || len(secure.Certificates) != 1 {
		t.Errorf("with [tls]: %v, %v", secure, err)
	}
	if err := os.Remove(filepath.Join("certs", "client.crt")); err != nil {
		t.Fatal(err)
	}
	if secure, err := of().clientTLS(); err != nil || secure.RootCAs == nil || len(secure.Certificates) != 0 {
		t.Errorf("without a certificate of its own: %v, %v", secure, err)
	}
	appendTo(t, "cluster.toml", "clients = \"off\"\n")
	if plain, err := of().clientTLS(); plain != nil || err != nil {
		t.Errorf("with clients = off: %v, %v", plain, err)
	}
}
