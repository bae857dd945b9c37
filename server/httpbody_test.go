package server_test

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func gzipped(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = io.WriteString(w, text) // a Buffer does not fail
	_ = w.Close()
	return b.String()
}

func TestEncodingsOfHTTPBodies(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg, err := config.Load(writeConfig(t, t.TempDir(), "[limits]\ncommand = \"1KiB\"\n"), config.Overrides{})
		if err != nil {
			t.Fatal(err)
		}
		cfg.Members[0].HTTP = nettest.Address(t)
		length := statemachine.Read("length", func(_ *int, text string) (int, error) { return len(text), nil })
		s := serveWith(t, cfg, server.Typed(func() *int { return new(int) }, length), server.Options{})
		if err := s.WaitReady(t.Context()); err != nil {
			t.Fatal(err)
		}
		transport := &http.Transport{DialContext: nettest.Dialer(t).DialContext, DisableKeepAlives: true}
		const text = `"abc"`
		atLimit := text + strings.Repeat(" ", 1024-len(text))
		for _, c := range []struct {
			name, encoding, body string
			status               int
			want                 string
		}{
			{"UTF-8 BOM", "", "\ufeff" + text, 200, "3"},
			{"UTF-16 BOM", "", "\xff\xfe\"\x00a\x00\"\x00", 200, "1"},
			{"gzip and BOM", "GZIP", gzipped("\ufeff" + text), 200, "3"},
			{"at the limit", "gzip", gzipped(atLimit), 200, "3"},
			{"over the limit", "gzip", gzipped(atLimit + " "), 400, "TOOLARGE"},
			{"compressed size over the limit", "gzip", strings.Repeat(gzipped(""), 100), 400, "TOOLARGE"},
			{"truncated", "gzip", gzipped(text)[:20], 400, "gzip"},
			{"not compressed", "gzip", atLimit, 200, "3"},
			{"charset as encoding", "utf-8", text, 200, "3"},
			{"charset and no body", "utf-8", "", 200, "0"},
			{"charset and gzip", "utf-8, gzip", gzipped(text), 200, "3"},
			{"other encoding", "br", "\x0b\x02\x80" + text + "\x03", 415, "Content-Encoding"},
		} {
			request, _ := http.NewRequest(http.MethodPost, "http://"+s.HTTPAddr().String()+"/length", strings.NewReader(c.body))
			request.Header.Set("Content-Encoding", c.encoding)
			response, err := transport.RoundTrip(request)
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(response.Body)
			_ = response.Body.Close()
			if response.StatusCode != c.status || !strings.Contains(string(body), c.want) {
				t.Errorf("%s: %d %s, want %d with %q", c.name, response.StatusCode, body, c.status, c.want)
			}
			if got := response.Header.Get("Cache-Control"); got != "no-store" {
				t.Errorf("%s: Cache-Control = %q, want no-store", c.name, got)
			}
		}
	})
}
