package config_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/system/private"
)

func TestOpenPorts(t *testing.T) {
	const (
		local = "listen_peer = 'localhost:1'\nlisten_client = '[::1]:2'\nlisten_admin = '127.0.0.2:3'\n"
		tls   = "[tls]\ncert = 'c'\nkey = 'k'\nca = 'a'\n"
		users = "[access]\nusers = 'u'\n"
	)
	public := "[listen]\npublic = true\n" + strings.ReplaceAll(valid, "127.0.0.1", "db.example.com") +
		"http = '0.0.0.0:7301'\n"
	for more, want := range map[string]string{
		"":                                   "peer client admin http",
		local:                                "http",
		users:                                "peer",
		tls:                                  "client http",
		tls + "operators = 'tls'\n":          "client admin http",
		tls + "clients = 'mutual'\n":         "",
		users + tls:                          "",
		users + tls + "peers = 'optional'\n": "peer",
	} {
		c := parse(t, public+more, config.Overrides{})
		text := fmt.Sprint(private.Of(c).CheckExposure(c.Self()))

		var ports []string
		for _, match := range regexp.MustCompile(`the (\w+) port`).FindAllStringSubmatch(text, -1) {
			ports = append(ports, match[1])
		}
		if strings.Join(ports, " ") != want {
			t.Errorf("%q: got %s, want the ports %q", more, text, want)
		}
	}
}

func withVariable(name, value string) config.Overrides {
	return config.Overrides{Environ: func(n string) string { return map[string]string{name: value}[n] }}
}

func TestInsecureVariable(t *testing.T) {
	const name = "CONNECT_LISTEN_INSECURE"
	if !parse(t, valid, withVariable(name, "true")).Listen.Insecure {
		t.Error("true has no effect")
	}
	if parse(t, valid+"[listen]\ninsecure = true\n", withVariable(name, "false")).Listen.Insecure {
		t.Error("false does not override the file")
	}
	if _, err := config.Parse("cluster.toml", []byte(valid), withVariable(name, "no")); err == nil {
		t.Error("an invalid value is accepted")
	}
}

func TestUnsupportedVariables(t *testing.T) {
	for _, name := range []string{"CONNECT_ACCESS_USERS", "CONNECT_TLS_CLIENTS",
		"CONNECT_ACCESS_OIDC_ISSUER", "CONNECT_MEMBER_LISTEN_ADMIN"} {
		over := withVariable(name, "secret")
		_, err := config.Parse("cluster.toml", []byte(valid), over)
		if text := fmt.Sprint(err); !strings.Contains(text, name) || strings.Contains(text, "secret") {
			t.Errorf("%s: got %v, want an error with the name but not the value", name, err)
		}

		over.NoNode = true
		parse(t, valid, over)
	}
	for _, name := range []string{"CONNECT_PORT", "CONNECT_NODE_PORT", "CONNECT_SERVICE_HOST"} {
		parse(t, valid, withVariable(name, "tcp://10.0.0.1:7001"))
	}
}
