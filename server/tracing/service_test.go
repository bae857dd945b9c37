package tracing_test

import (
	"context"
	"errors"
	"io"
	"log"
	"net/http"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/disktest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/server/tracing"
	"github.com/connectraft/connect/statemachine"
)

// mailer is a service whose write returns the key of the effect that it adds.
type mailer struct {
	Sent int
	Mail statemachine.Outbox[string]
}

// crashArgs appear in the error of Validate, or else in a panic.
type crashArgs struct{ Text string }

func (a crashArgs) Validate() error {
	if strings.HasPrefix(a.Text, "invalid") {
		return errors.New(a.Text)
	}
	return nil
}

var (
	send    = statemachine.Write("send", func(s *mailer, m statemachine.Meta, to string) (string, error) { return s.Mail.Add(m, to), nil }).Key()
	sent    = statemachine.Read("sent", func(s *mailer, _ string) (int, error) { return s.Sent, nil }).Key()
	crash   = statemachine.Read("crash", func(_ *mailer, a crashArgs) (int, error) { panic(a.Text) }).Key("Text")
	deliver = statemachine.Effect("deliver", func(s *mailer) *statemachine.Outbox[string] { return &s.Mail },
		func(s *mailer, _ statemachine.Meta, _ string, _ int, _ error) { s.Sent++ })
)

func newMailer() server.Service {
	run := func(ctx context.Context, caller statemachine.Caller, _, to string) (int, error) {
		if to == "nobody" {
			return 0, errors.New("a secret")
		}
		return sent.Call(ctx, caller, to)
	}
	return server.Typed(func() *mailer { return new(mailer) }, send, sent, crash, deliver.Bind(run))
}

func TestMain(m *testing.M) {
	proctest.RunMainIfChild(func() {
		provider, _, err := tracing.Start(context.Background())
		if err != nil {
			log.Fatal(err)
		}
		server.Main(newMailer().WithTracing(provider))
	})
	if !disktest.RunsBenchmarks() {
		disktest.PreferMemory()
	}
	proctest.Main(m)
}

// post calls send over HTTP.
func post(transport http.RoundTripper, address string, header http.Header) (key string, _ error) {
	r, err := http.NewRequest("POST", "http://"+address+"/send", strings.NewReader(`"ann"`))
	if err != nil {
		return "", err
	}
	r.Header, r.Close = header, true
	response, err := transport.RoundTrip(r)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", errors.New(string(body))
	}
	return strings.Trim(string(body), "\"\n"), err
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
