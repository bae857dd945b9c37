package server_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/example/seats/seats"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
)

func replaceFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func reserveFor(ctx context.Context, c *client.Client, seat, who string) error {
	_, err := seats.Reserve.Call(ctx, c, seats.ReserveArgs{Seat: seat, Who: who, For: time.Minute})
	return err
}

// One client continues after the CA, its certificate and its token have all been replaced.
func TestClientRereadsItsFiles(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		dir, cfg := t.TempDir(), anyPort(t)
		cfg.Access.Users = filepath.Join(dir, "users.toml")
		o := client.Options{Addresses: []string{cfg.Self().Client}, CAFile: dir + "/certs/ca.crt",
			CertFile: dir + "/certs/client.crt", KeyFile: dir + "/certs/client.key", TokenFile: dir + "/token"}

		var c *client.Client
		for _, token := range []string{"the-first-token", "the-second-token"} {
			cfg.TLS, _ = writeCertificates(t)
			cfg.TLS.Clients = "mutual"
			err := errors.Join(os.RemoveAll(dir+"/certs"), os.CopyFS(dir+"/certs", os.DirFS(filepath.Dir(cfg.TLS.CA))))
			if err != nil {
				t.Fatal(err)
			}
			replaceFile(t, o.TokenFile, token+"\n")
			replaceFile(t, cfg.Access.Users,
				fmt.Sprintf("[[user]]\nname = \"web\"\nrole = \"write\"\ntoken = %q\n", access.HashToken(token)))

			s := openWith(t, cfg, seatsService(), server.Options{})
			if c == nil {
				c = openClientWith(t, o)
			}
			if err := errors.Join(reserveFor(t.Context(), c, token, "ann"), s.Close()); err != nil {
				t.Fatalf("%s: %v", token, err)
			}
		}
	})
}

func TestClientTokenHasTheRoleOfItsUser(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg := anyPort(t)
		cfg.Access.Users = filepath.Join(t.TempDir(), "users.toml")
		replaceFile(t, cfg.Access.Users,
			fmt.Sprintf("[[user]]\nname = \"ann\"\nrole = \"read\"\ntoken = %q\n", access.HashToken("right"))+testUsers["web"])
		openWith(t, cfg, seatsService(), server.Options{})

		for token, want := range map[string]string{"right": "NOPERM User ann", "wrong": "WRONGPASS", "pass of web": "WRONGPASS"} {
			c := openClientWith(t, client.Options{Addresses: []string{cfg.Self().Client},
				Token: func(context.Context) (string, error) { return token, nil }})
			if err := reserveFor(t.Context(), c, "1A", "ann"); !errors.Is(err, client.ErrRefused) || !strings.Contains(err.Error(), want) {
				t.Errorf("token %q: got %v, want %s", token, err, want)
			}
		}
	})
}

func TestClientRejectsWrongFiles(t *testing.T) {
	t.Parallel()
	files, _ := writeCertificates(t)
	dir := filepath.Dir(files.CA)
	cert, key := dir+"/client.crt", dir+"/client.key"
	replaceFile(t, dir+"/token", "secret")

	for want, o := range map[string]client.Options{
		`missing.crt": no such file`:              {CAFile: dir + "/missing.crt"},
		"is a directory":                          {CAFile: dir},
		`node.key": no certificate found`:         {CAFile: files.Key},
		`client.key": no certificate found`:       {CertFile: key, KeyFile: cert},
		`node.key": private key does not match`:   {CertFile: cert, KeyFile: files.Key},
		"want both CertFile and KeyFile":          {CertFile: cert},
		"want a single line containing only the ": {TokenFile: cert},
		"cannot read token file":                  {TokenFile: dir + "/missing"},
		"cannot be combined with User":            {TokenFile: dir + "/token", User: "ann"},
	} {
		o.Addresses = []string{"127.0.0.1:1"}
		if _, err := client.Open(o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %s", err, want)
		}
	}
}

func TestClientLearnsTheSizeLimit(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cluster := servertest.Start(t, seatsService(), 1, func(c *config.Config) { c.Limits.Command = 64 << 10 })
		c := cluster.Client(nettest.Dialer(t))
		large := strings.Repeat("x", 1<<20+1)

		// The first read is sent before the client has the limit. The later calls are not uploaded.
		if _, err := seats.Holder.Call(t.Context(), c, large); !errors.Is(err, client.ErrTooLarge) {
			t.Errorf("the first call: got %v, want ErrTooLarge", err)
		}
		err := reserveFor(t.Context(), c, "1A", large)
		if !errors.Is(err, client.ErrTooLarge) || errors.Is(err, client.ErrUnknown) || !strings.Contains(err.Error(), "is 65536") {
			t.Errorf("got %v, want ErrTooLarge with the limit", err)
		}
		if err := reserveFor(t.Context(), c, "1A", "ann"); err != nil {
			t.Error(err)
		}

		cluster.Kill(0)
		cluster.RestartWith(0, seatsService(), func(c *config.Config) {
			c.Limits.Command, c.Limits.Entry, c.Log.Segment = 2<<20, 2<<20, 4<<20
		})
		if err := reserveFor(t.Context(), c, "1B", large); err != nil {
			t.Errorf("after the limit was raised: %v", err)
		}
	})
}
