package main

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"unicode/utf16"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/cmd/connect/internal/backupcmd"
	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/internal/security/certs"
)

// delivery is what a tool does to a value or to a file, and the words that name it in a message.
type delivery struct {
	name  string
	spoil func(string) string
	cause string // "" = the result must be that of the clean value
}

func around(before, after string) func(string) string {
	return func(s string) string { return before + s + after }
}

func replacing(old, with string) func(string) string {
	return func(s string) string { return strings.ReplaceAll(s, old, with) }
}

func inUTF16(s string) string {
	text, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+s)))
	return string(text)
}

var (
	ofSecrets = []delivery{
		{"double quotes", around(`"`, `"`), "quotes"},
		{"single quotes", around("'", "'"), "quotes"},
		{"a newline", around("", "\n"), "newline"},
		{"a carriage return", around("", "\r"), "carriage return"},
		{"a byte order mark", around("\ufeff", ""), "byte order mark"},
		{"a space before", around(" ", ""), "space"},
		{"a space after", around("", " "), "space"},
		{"a variable of a shell", func(string) string { return "${SOME_VARIABLE_NAME}" }, "unexpanded"},
		{"a variable of Kubernetes", func(string) string { return "$(SOME_VARIABLE_NAME)" }, "unexpanded"},
	}
	ofValues = append(slices.Clone(ofSecrets),
		delivery{"a comment", around("", " # the volume"), "comment"},
		delivery{"a variable inside", around("$HOME/", ""), "unexpanded"},
		delivery{"a tilde", around("~/", ""), "unexpanded ~"},
		delivery{"a URL", around("tcp://", ""), "URL"},
	)
	ofFiles = []delivery{
		{"CRLF", replacing("\n", "\r\n"), ""},
		{"no last newline", strings.TrimSpace, ""},
		{"empty lines", around("\n", "\n\n"), ""},
		{"a byte order mark", around("\ufeff", ""), ""},
		{"UTF-16", inUTF16, ""},
		{"indented", func(s string) string { return "  " + strings.ReplaceAll(s, "\n", "\n  ") }, ""},
	}
	ofPEM = append(slices.Clone(ofFiles),
		delivery{"quotes", around(`"`, `"`), ""},
		delivery{"spaces for newlines", replacing("\n", " "), ""},
		delivery{"escaped newlines", replacing("\n", `\n`), ""},
		delivery{"nothing", func(string) string { return "" }, "the file is empty"},
		delivery{"cut off", func(s string) string { return s[:len(s)/2] }, "truncated"},
		delivery{"commented out", around("# ", ""), " found: the PEM data"},
		delivery{"base64", func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }, "base64"},
		delivery{"DER", func(s string) string { block, _ := pem.Decode([]byte(s)); return string(block.Bytes) }, "DER"},
	)
)

// TestValuesAsToolsDeliverThem sends spoiled values in by every way that a value can take. The result must be that of the clean
// value, or a message that names the cause.
func TestValuesAsToolsDeliverThem(t *testing.T) {
	dir := t.TempDir()
	runIn(t, dir, "init", "--cluster", "main", "127.0.0.1")
	_, table, _ := runIn(t, dir, "cert")
	runIn(t, dir, "cert", "--dir", "other")
	runIn(t, dir, "user", "add", "ops", "--role", "admin", "--token-file", "token")
	plain, pems, other := readText(t, "cluster.toml"), read(t, "certs"), read(t, "other")
	whole, users, token := plain+table+"[access]\nusers = \"users.toml\"\n", readText(t, "users.toml"), readText(t, "token")
	secret := strings.TrimSpace(token)

	// Each way reports whether the value had the effect of the clean one, and else what was said.
	type try = func(t *testing.T, value string) (isSame bool, said string)
	load := func(file string, over config.Overrides) (bool, string) {
		want, _ := config.Parse("", []byte(whole), config.Overrides{})
		over.Environ = os.Getenv
		got, err := config.Load(file, over)
		return err == nil && got.String() == want.String(), fmt.Sprint(err)
	}
	clusterFile := func(t *testing.T, text string) (bool, string) {
		return load(linkTo(t, text), config.Overrides{})
	}
	key := func(clean string) try {
		return func(t *testing.T, v string) (bool, string) {
			return clusterFile(t, strings.Replace(whole, `= "`+clean+`"`, "= "+strconv.Quote(v), 1))
		}
	}
	wholeFile := linkTo(t, whole)
	variable := func(name string, then try) try {
		return func(t *testing.T, v string) (bool, string) { t.Setenv(name, v); return then(t, v) }
	}
	node := func(*testing.T, string) (bool, string) { return load(wholeFile, config.Overrides{}) }
	// command runs connect with the value in the place of {}.
	command := func(args ...string) try {
		return func(t *testing.T, v string) (bool, string) {
			args := slices.Clone(args)
			args[slices.Index(args, "{}")] = v
			code, stdout, stderr := runIn(t, dir, args...)
			return code == cli.ExitOK, stdout + stderr
		}
	}
	var accepted atomic.Bool
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		accepted.Store(r.Header.Get("Authorization") == "Bearer "+secret)
		http.Error(w, `{"error": {"kind": "denied", "outcome": "not done", "message": "WRONGPASS."}}`, http.StatusUnauthorized)
	}))
	defer member.Close()
	address := member.Listener.Addr().String()
	status := func(t *testing.T, args ...string) (bool, string) {
		accepted.Store(false)
		_, stdout, stderr := runIn(t, dir, append([]string{"status", "--admin"}, args...)...)
		return accepted.Load(), stdout + stderr
	}
	asks := func(t *testing.T, _ string) (bool, string) { return status(t, address) }
	// logIn opens a file of users as a node does, and presents the clean secret.
	logIn := func(t *testing.T, text string) (bool, string) {
		var log bytes.Buffer
		u, err := access.Open(linkTo(t, text), os.Getenv, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			return false, err.Error()
		}
		_, isPassword := u.Known("ops", secret)
		_, err = u.Token(secret)
		return isPassword || err == nil, log.String()
	}
	fromVariable := func(key string) try {
		return variable("SECRET", func(t *testing.T, v string) (bool, string) {
			return logIn(t, "[[user]]\nname = 'ops'\nrole = 'read'\n"+key+" = 'env:SECRET'\n")
		})
	}
	nodeCerts := func(t *testing.T, cert, key, ca string) (bool, string) {
		_, err := certs.Load(certs.Files{Cert: linkTo(t, cert), Key: linkTo(t, key), CA: linkTo(t, ca)}, certs.NodeName("main", 1))
		return err == nil, fmt.Sprint(err)
	}
	cert, private, ca := pems["node-1.crt"], pems["node-1.key"], pems["ca.crt"]
	joined := func(before, after string) func(string) string {
		return func(s string) string { return strings.TrimSpace(before) + strings.TrimSpace(s) + after }
	}

	for _, way := range []struct {
		name, clean string
		deliveries  []delivery
		try         try
	}{
		{"the cluster file", whole, append(slices.Clone(ofFiles), delivery{"UTF-16 appended", around("", inUTF16("\n")[2:]), "UTF-16"}), clusterFile},
		{"cluster.id", "main", ofValues, key("main")},
		{"node.data", "data", append(slices.Clone(ofValues), delivery{"{id}", around("", "/{id}"), "unexpanded"}), key("data")},
		{"member.peer", "127.0.0.1:7101", ofValues, key("127.0.0.1:7101")},
		{"tls.ca", "certs/ca.crt", ofValues, key("certs/ca.crt")},
		{"access.users", "users.toml", ofValues, key("users.toml")},
		{"-config", wholeFile, ofValues, func(_ *testing.T, v string) (bool, string) { return load(v, config.Overrides{}) }},
		{"-id", "1", ofValues, func(_ *testing.T, v string) (bool, string) { return load(wholeFile, config.Overrides{ID: v}) }},
		{"-data", "data", append(slices.Clone(ofValues), delivery{"the next flag", replacing("data", "-id=1"), "looks like a flag"}),
			func(_ *testing.T, v string) (bool, string) { return load(wholeFile, config.Overrides{Data: v}) }},
		{"CONNECT_NODE_ID", "1", ofValues, variable("CONNECT_NODE_ID", node)},
		{"CONNECT_NODE_DATA", "data", append(slices.Clone(ofValues), delivery{"nothing", replacing("data", ""), ""}),
			variable("CONNECT_NODE_DATA", node)},
		{"CONNECT_OUTPUT_LEVEL", "info", ofValues, variable("CONNECT_OUTPUT_LEVEL", node)},
		{"CONNECT_PORT of Kubernetes", "tcp://127.0.0.1:7001", nil, variable("CONNECT_PORT", variable("CONNECT_NODE_PORT", node))},
		{"a relative path", "certs/ca.crt", []delivery{{"from elsewhere", around("../", ""), "the working directory"}}, key("certs/ca.crt")},

		{"connect --config", "cluster.toml", ofValues, command("cert", "--config", "{}")},
		{"connect --dir", "certs", ofValues, command("cert", "--dir", "{}")},
		{"connect --users", "users.toml", ofValues, command("user", "list", "--users", "{}")},
		{"connect init", "127.0.0.1", ofValues, command("init", "-o", "-", "{}")},
		{"connect --admin", address, ofValues, func(t *testing.T, v string) (bool, string) { return status(t, v, "--token-file", "token") }},
		{"connect --token-file", "token", ofValues, func(t *testing.T, v string) (bool, string) { return status(t, address, "--token-file", v) }},
		{"connect restore", "data", ofValues, variable("CONNECT_NODE_DATA", func(*testing.T, string) (bool, string) {
			targets, err := backupcmd.RestoreTargets("cluster.toml", "", "")
			return err == nil && targets[0].Dir == filepath.Join("data", "1"), fmt.Sprint(err)
		})},
		{"CONNECT_CERTS", "certs", ofValues, func(_ *testing.T, v string) (bool, string) {
			_, err := remote.TLSTransport(v, "")
			return err == nil, fmt.Sprint(err)
		}},
		{"CONNECT_TOKEN", secret, ofSecrets, variable("CONNECT_TOKEN", asks)},
		{"CONNECT_TOKEN_FILE", "token", ofValues, variable("CONNECT_TOKEN_FILE", asks)},
		{"a token file", secret, append(slices.Clone(ofFiles), ofSecrets...), func(t *testing.T, v string) (bool, string) {
			return status(t, address, "--token-file", linkTo(t, v))
		}},

		{"the file of users", users, append(slices.Clone(ofFiles), delivery{"from a web page", replacing("= ", "=\u00a0"), "U+00A0"}), logIn},
		{"a password in the environment", secret, ofSecrets, fromVariable("password")},
		{"a token in the environment", secret, ofSecrets, fromVariable("token")},

		{"a certificate", cert, append(slices.Clone(ofPEM), delivery{"before its CA", joined("", ca), ""},
			delivery{"after its CA", joined(ca, ""), ""}, delivery{"after its key", joined(private, ""), ""}),
			func(t *testing.T, v string) (bool, string) { return nodeCerts(t, v, private, ca) }},
		{"a key", private, append(slices.Clone(ofPEM), delivery{"after its certificate", joined(cert, ""), ""},
			delivery{"encrypted", replacing("PRIVATE KEY", "ENCRYPTED PRIVATE KEY"), "passphrase"}),
			func(t *testing.T, v string) (bool, string) { return nodeCerts(t, cert, v, ca) }},
		{"a CA", ca, append(slices.Clone(ofPEM), delivery{"before another", joined("", other["ca.crt"]), ""},
			delivery{"after another", joined(other["ca.crt"], ""), ""}),
			func(t *testing.T, v string) (bool, string) { return nodeCerts(t, cert, private, v) }},

		{"an address of the Go client", address, append(slices.Clone(ofValues), delivery{"a list", around("", ","+address), "list"}),
			func(t *testing.T, v string) (bool, string) {
				c, err := client.Open(client.Options{Addresses: []string{v}})
				if err != nil {
					return false, err.Error()
				}
				return c.Close() == nil && strings.Trim(v, "\"' \r\n\ufeff") == address, ""
			}},
	} {
		t.Run(way.name, func(t *testing.T) {
			if isSame, said := way.try(t, way.clean); !isSame {
				t.Fatalf("the clean value: %s", said)
			}
			before, _ := filepath.Glob("*")
			for _, d := range way.deliveries {
				isSame, said := way.try(t, d.spoil(way.clean))
				if !isSame && (d.cause == "" || !strings.Contains(said, d.cause)) {
					t.Errorf("%s: want the result of the clean value, or %q: %s", d.name, d.cause, said)
				}
			}
			if after, _ := filepath.Glob("*"); !slices.Equal(before, after) {
				t.Errorf("the working directory had %q, and has %q", before, after)
			}
		})
	}
}

// linkTo writes a file and returns a symbolic link to it, as Kubernetes mounts secrets.
func linkTo(t *testing.T, text string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "..data"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("..data", filepath.Join(dir, "file")); err != nil {
		if runtime.GOOS == "windows" {
			t.Skip(err) // it needs a privilege
		}
		t.Fatal(err)
	}
	return filepath.Join(dir, "file")
}

func readText(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestCertOfARenamedHost(t *testing.T) {
	dir := t.TempDir()
	runIn(t, dir, "init", "old.example")
	runIn(t, dir, "cert")
	renamed := linkTo(t, strings.ReplaceAll(readText(t, "cluster.toml"), "old.example", "new.example"))
	if _, _, stderr := runIn(t, dir, "cert", "--config", renamed); !strings.Contains(stderr, "node-1.crt was not replaced, but the certificate is not valid for new.example") {
		t.Errorf("it says %q", stderr)
	}
	if err := os.Remove(remote.CertFile("certs", "node-1")); err != nil {
		t.Fatal(err)
	}
	runIn(t, dir, "cert", "--config", renamed)
	if _, _, stderr := runIn(t, dir, "cert", "--config", renamed); stderr != "all certificates already exist in certs\n" {
		t.Errorf("after the advice was taken it says %q", stderr)
	}
}
