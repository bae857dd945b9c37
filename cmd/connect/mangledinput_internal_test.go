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

// mangling is a way in which tools alter a value or a file, and the text that identifies it in an error message.
type mangling struct {
	name   string
	mangle func(string) string
	cause  string // empty if the result must equal that of the clean value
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
	secretManglings = []mangling{
		{"double quotes", around(`"`, `"`), "quotes"},
		{"single quotes", around("'", "'"), "quotes"},
		{"a newline", around("", "\n"), "newline"},
		{"a carriage return", around("", "\r"), "carriage return"},
		{"a byte order mark", around("\ufeff", ""), "byte order mark"},
		{"a leading space", around(" ", ""), "space"},
		{"a trailing space", around("", " "), "space"},
		{"a shell variable", func(string) string { return "${SOME_VARIABLE_NAME}" }, "unexpanded"},
		{"a Kubernetes variable", func(string) string { return "$(SOME_VARIABLE_NAME)" }, "unexpanded"},
	}
	valueManglings = append(slices.Clone(secretManglings),
		mangling{"a comment", around("", " # the volume"), "comment"},
		mangling{"a variable inside", around("$HOME/", ""), "unexpanded"},
		mangling{"a tilde", around("~/", ""), "unexpanded ~"},
		mangling{"a URL", around("tcp://", ""), "URL"},
	)
	fileManglings = []mangling{
		{"CRLF", replacing("\n", "\r\n"), ""},
		{"no trailing newline", strings.TrimSpace, ""},
		{"empty lines", around("\n", "\n\n"), ""},
		{"a byte order mark", around("\ufeff", ""), ""},
		{"UTF-16", inUTF16, ""},
		{"indented", indented, ""},
	}
	pemManglings = append(slices.Clone(fileManglings[:len(fileManglings)-1]),
		mangling{"indented", indented, "indented"},
		mangling{"quotes", around(`"`, `"`), "quoted"},
		mangling{"spaces for newlines", replacing("\n", " "), "newlines"},
		mangling{"escaped newlines", replacing("\n", `\n`), "newlines"},
		mangling{"nothing", func(string) string { return "" }, "the file is empty"},
		mangling{"cut off", func(s string) string { return s[:len(s)/2] }, "truncated"},
		mangling{"commented out", around("# ", ""), " found: the PEM data"},
		mangling{"base64", func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }, "base64"},
		mangling{"DER", func(s string) string { block, _ := pem.Decode([]byte(s)); return string(block.Bytes) }, "DER"},
	)
)

func indented(s string) string { return "  " + strings.ReplaceAll(s, "\n", "\n  ") }

// TestMangledInput passes mangled values through every flag, variable and file. The result must equal that of the clean value, or be
// an error that identifies the cause.
func TestMangledInput(t *testing.T) {
	dir := t.TempDir()
	runIn(t, dir, "init", "--cluster", "main", "127.0.0.1")
	_, table, _ := runIn(t, dir, "cert")
	runIn(t, dir, "cert", "--dir", "other")
	runIn(t, dir, "user", "add", "ops", "--role", "admin", "--token-file", "token")
	plain, pems, other := readText(t, "cluster.toml"), read(t, "certs"), read(t, "other")
	fullConfig, users, token := plain+table+"[access]\nusers = \"users.toml\"\n", readText(t, "users.toml"), readText(t, "token")
	secret := strings.TrimSpace(token)

	// A try reports whether the value had the same effect as the clean one, and returns the output.
	type try = func(t *testing.T, value string) (isSame bool, output string)
	load := func(file string, over config.Overrides) (bool, string) {
		want, _ := config.Parse("", []byte(fullConfig), config.Overrides{})
		over.Environ = os.Getenv
		got, err := config.Load(file, over)
		return err == nil && got.String() == want.String(), fmt.Sprint(err)
	}
	clusterFile := func(t *testing.T, text string) (bool, string) {
		return load(linkTo(t, text), config.Overrides{})
	}
	key := func(clean string) try {
		return func(t *testing.T, v string) (bool, string) {
			return clusterFile(t, strings.Replace(fullConfig, `= "`+clean+`"`, "= "+strconv.Quote(v), 1))
		}
	}
	configPath := linkTo(t, fullConfig)
	variable := func(name string, then try) try {
		return func(t *testing.T, v string) (bool, string) { t.Setenv(name, v); return then(t, v) }
	}
	node := func(*testing.T, string) (bool, string) { return load(configPath, config.Overrides{}) }
	// command runs connect with the value substituted for {}.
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
		w.Header().Set("WWW-Authenticate", `Bearer realm="Connect"`)
		http.Error(w, `{"error": {"kind": "denied", "outcome": "not done", "message": "WRONGPASS."}}`, http.StatusUnauthorized)
	}))
	defer member.Close()
	address := member.Listener.Addr().String()
	status := func(t *testing.T, args ...string) (bool, string) {
		accepted.Store(false)
		_, stdout, stderr := runIn(t, dir, append([]string{"status", "--admin"}, args...)...)
		return accepted.Load(), stdout + stderr
	}
	queryStatus := func(t *testing.T, _ string) (bool, string) { return status(t, address) }
	// logIn opens a users file as a node does, and authenticates with the clean secret.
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

	for _, input := range []struct {
		name, clean string
		manglings   []mangling
		try         try
	}{
		{"the cluster file", fullConfig, append(slices.Clone(fileManglings), mangling{"UTF-16 appended", around("", inUTF16("\n")[2:]), "UTF-16"}), clusterFile},
		{"cluster.id", "main", valueManglings, key("main")},
		{"node.data", "data", append(slices.Clone(valueManglings), mangling{"{id}", around("", "/{id}"), "unexpanded"}), key("data")},
		{"member.peer", "127.0.0.1:7101", valueManglings, key("127.0.0.1:7101")},
		{"tls.ca", "certs/ca.crt", valueManglings, key("certs/ca.crt")},
		{"access.users", "users.toml", valueManglings, key("users.toml")},
		{"-config", configPath, valueManglings, func(_ *testing.T, v string) (bool, string) { return load(v, config.Overrides{}) }},
		{"-id", "1", valueManglings, func(_ *testing.T, v string) (bool, string) { return load(configPath, config.Overrides{ID: v}) }},
		{"-data", "data", append(slices.Clone(valueManglings), mangling{"the next flag", replacing("data", "-id=1"), "looks like a flag"}),
			func(_ *testing.T, v string) (bool, string) { return load(configPath, config.Overrides{Data: v}) }},
		{"CONNECT_NODE_ID", "1", valueManglings, variable("CONNECT_NODE_ID", node)},
		{"CONNECT_NODE_DATA", "data", append(slices.Clone(valueManglings), mangling{"nothing", replacing("data", ""), ""}),
			variable("CONNECT_NODE_DATA", node)},
		{"CONNECT_OUTPUT_LEVEL", "info", valueManglings, variable("CONNECT_OUTPUT_LEVEL", node)},
		{"CONNECT_PORT of Kubernetes", "tcp://127.0.0.1:7001", nil, variable("CONNECT_PORT", variable("CONNECT_NODE_PORT", node))},
		{"a relative path", "certs/ca.crt", []mangling{{"from elsewhere", around("../", ""), "the working directory"}}, key("certs/ca.crt")},

		{"connect --config", "cluster.toml", valueManglings, command("cert", "--config", "{}")},
		{"connect --dir", "certs", valueManglings, command("cert", "--dir", "{}")},
		{"connect --users", "users.toml", valueManglings, command("user", "list", "--users", "{}")},
		{"connect init", "127.0.0.1", valueManglings, command("init", "-o", "-", "{}")},
		{"connect --admin", address, valueManglings, func(t *testing.T, v string) (bool, string) { return status(t, v, "--token-file", "token") }},
		{"connect --token-file", "token", valueManglings, func(t *testing.T, v string) (bool, string) { return status(t, address, "--token-file", v) }},
		{"connect restore", "data", valueManglings, variable("CONNECT_NODE_DATA", func(*testing.T, string) (bool, string) {
			targets, err := backupcmd.RestoreTargets("cluster.toml", "", "")
			return err == nil && targets[0].Dir == filepath.Join("data", "1"), fmt.Sprint(err)
		})},
		{"CONNECT_CERTS", "certs", valueManglings, func(_ *testing.T, v string) (bool, string) {
			_, err := remote.TLSTransport(v, "")
			return err == nil, fmt.Sprint(err)
		}},
		{"CONNECT_TOKEN", secret, secretManglings, variable("CONNECT_TOKEN", queryStatus)},
		{"CONNECT_TOKEN_FILE", "token", valueManglings, variable("CONNECT_TOKEN_FILE", queryStatus)},
		{"a token file", secret, append(slices.Clone(fileManglings), secretManglings...), func(t *testing.T, v string) (bool, string) {
			return status(t, address, "--token-file", linkTo(t, v))
		}},

		{"the users file", users, append(slices.Clone(fileManglings), mangling{"from a web page", replacing("= ", "=\u00a0"), "U+00A0"}), logIn},
		{"a password in the environment", secret, secretManglings, fromVariable("password")},
		{"a token in the environment", secret, secretManglings, fromVariable("token")},

		{"a certificate", cert, append(slices.Clone(pemManglings), mangling{"before its CA", joined("", ca), ""},
			mangling{"after its CA", joined(ca, ""), ""}, mangling{"after its key", joined(private, ""), ""}),
			func(t *testing.T, v string) (bool, string) { return nodeCerts(t, v, private, ca) }},
		{"a key", private, append(slices.Clone(pemManglings), mangling{"after its certificate", joined(cert, ""), ""},
			mangling{"encrypted", replacing("PRIVATE KEY", "ENCRYPTED PRIVATE KEY"), "passphrase"}),
			func(t *testing.T, v string) (bool, string) { return nodeCerts(t, cert, v, ca) }},
		{"a CA", ca, append(slices.Clone(pemManglings), mangling{"before another", joined("", other["ca.crt"]), ""},
			mangling{"after another", joined(other["ca.crt"], ""), ""}),
			func(t *testing.T, v string) (bool, string) { return nodeCerts(t, cert, private, v) }},

		{"an address of the Go client", address, append(slices.Clone(valueManglings), mangling{"a list", around("", ","+address), "list"}),
			func(t *testing.T, v string) (bool, string) {
				c, err := client.Open(client.Options{Addresses: []string{v}})
				if err != nil {
					return false, err.Error()
				}
				return c.Close() == nil && strings.Trim(v, "\"' \r\n\ufeff") == address, ""
			}},
	} {
		t.Run(input.name, func(t *testing.T) {
			if isSame, output := input.try(t, input.clean); !isSame {
				t.Fatalf("the clean value was rejected: %s", output)
			}
			before, _ := filepath.Glob("*")
			for _, d := range input.manglings {
				isSame, output := input.try(t, d.mangle(input.clean))
				if !isSame && (d.cause == "" || !strings.Contains(output, d.cause)) {
					t.Errorf("%s: want the result of the clean value, or %q: %s", d.name, d.cause, output)
				}
			}
			if after, _ := filepath.Glob("*"); !slices.Equal(before, after) {
				t.Errorf("files in the working directory changed from %q to %q", before, after)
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
		t.Errorf("stderr = %q", stderr)
	}
	runIn(t, dir, "cert", "--config", renamed, "--renew")
	if _, _, stderr := runIn(t, dir, "cert", "--config", renamed); stderr != "all certificates already exist in certs\n" {
		t.Errorf("after following the advice: stderr = %q", stderr)
	}
}
