package releasetest_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/dial"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/releasetest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// The recorder and the test send plain HTTP requests and frames. The Go client supports only the
// previous release, and cannot repeat a write of an earlier session.

// request is an HTTP request.
type request struct {
	User string `json:"user"`
	Path string `json:"path"`
	Key  string `json:"key,omitempty"` // the idempotency key of a write
	Body string `json:"body"`
}

// response is an HTTP response.
type response struct {
	Status int    `json:"status"`
	Body   string `json:"body"`
}

// post sends a request. A response that advises a retry is an error.
func post(t *testing.T, address string, r request) (response, error) {
	sent, err := http.NewRequest("POST", "http://"+address+r.Path, strings.NewReader(r.Body))
	must(t, err)
	sent.Header.Set("Content-Type", "application/json")
	if r.User != "" {
		sent.Header.Set("Authorization", "Bearer "+token(r.User))
	}
	if r.Key != "" {
		sent.Header.Set("Idempotency-Key", r.Key)
	}

	dialer := dial.Or(nettest.Dialer(t))
	transport := &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}
	got, err := (&http.Client{Transport: transport, Timeout: waittest.Timeout}).Do(sent)
	if err != nil {
		return response{}, err
	}
	defer got.Body.Close()
	body, err := io.ReadAll(got.Body)

	transient := []int{http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusGatewayTimeout}
	if slices.Contains(transient, got.StatusCode) {
		err = fmt.Errorf("%+v: status %d: %s", r, got.StatusCode, body)
	}
	return response{got.StatusCode, strings.TrimSpace(string(body))}, err
}

// mustPost repeats post until the response is final.
func mustPost(t *testing.T, address string, r request) (got response) {
	t.Helper()
	releasetest.Retry(t, func() (err error) {
		got, err = post(t, address, r)
		return err
	})
	return got
}

// matches reports whether r is the recorded response. The text of an error may change.
func (r response) matches(recorded response) bool {
	if r.Status != http.StatusOK || recorded.Status != http.StatusOK {
		return r.Status == recorded.Status
	}
	got, want := decode(r.Body), decode(recorded.Body)
	return want != nil && reflect.DeepEqual(got, want)
}

// decode returns the value of a JSON text with exact numbers, or nil if it is invalid.
func decode(text string) (value any) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&value); err != nil {
		return nil
	}
	return value
}

// reply is the part of a reply frame that a retry must reproduce.
type reply struct {
	Status  wire.Status `json:"status"`
	Payload []byte      `json:"payload,omitempty"` // empty unless Status is OK
}

// mustSend sends an encoded frame with the ID 1 as a user, to each address in turn, until the reply
// is final.
func mustSend(t *testing.T, addresses []string, user string, frame []byte) (got reply) {
	t.Helper()
	attempts := 0
	releasetest.Retry(t, func() error {
		attempts++
		f, err := send(t, addresses[attempts%len(addresses)], user, frame)
		switch {
		case err != nil:
			return err
		case f.Status == wire.OK:
			got = reply{f.Status, f.Payload}
		case f.Status == wire.Refused || f.Status == wire.SessionExpired:
			got = reply{Status: f.Status}
		default:
			return fmt.Errorf("%v: %s", f.Status, f.Payload)
		}
		return nil
	})
	return got
}

func send(t *testing.T, address, user string, frame []byte) (wire.Frame, error) {
	conn, err := nettest.Dial(t, address)
	if err != nil {
		return wire.Frame{}, err
	}
	defer conn.Close()
	must(t, conn.SetDeadline(time.Now().Add(waittest.Timeout)))

	exchange := func(id uint64, request []byte) (f wire.Frame, err error) {
		_, err = conn.Write(request)
		for err == nil && f.ID != id { // notices have the ID 0
			f, err = wire.ReadFrame(conn, 1<<20)
		}
		return f, err
	}
	preamble := wire.AppendPreamble(nil)
	login, err := exchange(2, wire.AppendFrame(preamble, wire.Login(2, user, password(user))))
	if err != nil {
		return wire.Frame{}, err
	}
	if login.Status != wire.OK {
		return wire.Frame{}, fmt.Errorf("log in as %s: %s", user, login.Payload)
	}
	return exchange(1, frame)
}
