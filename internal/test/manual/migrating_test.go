package manual_test

import (
	"encoding/binary"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// This file tests a command of bytes with a Validate method, as embedding.md advises.

type Request []byte

func (r Request) Validate() error {
	if len(r) != 8 {
		return fmt.Errorf("the request has %d bytes, want 8", len(r))
	}
	return nil
}

func (a *adder) Apply(_ statemachine.Meta, r Request) ([]byte, error) {
	a.n += binary.BigEndian.Uint64(r) // would panic on a shorter request
	return nil, nil
}

type adder struct{ counter }

func (a *adder) Query(r Request) ([]byte, error) { return a.counter.Query(r) }

func TestInvalidBytesDoNotReachApply(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		address := nettest.Address(t)
		servertest.Start(t, server.New(func() *adder { return new(adder) }), 1, func(c *config.Config) { c.Members[0].HTTP = address })
		web := http.Client{Transport: &http.Transport{DialContext: nettest.Dialer(t).DialContext, DisableKeepAlives: true}}

		for body, want := range map[string]int{``: 400, `null`: 400, `"AQ=="`: 400, `"AAAAAAAAAAE="`: 200} {
			response, err := web.Post("http://"+address+"/apply", "application/json", strings.NewReader(body))
			if err != nil {
				t.Fatal(err)
			}
			_ = response.Body.Close()
			if response.StatusCode != want {
				t.Errorf("POST of %q: status %d, want %d", body, response.StatusCode, want)
			}
		}
	})
}
