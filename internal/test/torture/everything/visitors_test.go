package everything

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
)

// Visitors are short-lived users of an identity provider. Each sends one write, and most never return.
const (
	visitors      = 10_000
	visitorPrefix = "visitor-"
	// One in sessionInterval visitors uses the Go client with a session. The others use HTTP with an idempotency key.
	sessionInterval = 50
)

// visit holds the responses to a visitor's write and to its repetitions.
type visit struct {
	counter   string
	responses []int
}

var providerKey = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

// startProvider starts an identity provider that publishes providerKey, and returns its URL.
func (r *run) startProvider() string {
	mux := http.NewServeMux()
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, request *http.Request) {
		fmt.Fprintf(w, `{"issuer":"http://%s","jwks_uri":"http://%[1]s/keys"}`, request.Host)
	})
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		public := base64.RawURLEncoding.EncodeToString(providerKey.Public().(ed25519.PublicKey))
		fmt.Fprintf(w, `{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"1","x":%q}]}`, public)
	})
	provider := httptest.NewServer(mux)
	r.t.Cleanup(provider.Close)
	return provider.URL
}

// bearerToken returns a JWT for a visitor, and the token from the users file for any other user.
func (r *run) bearerToken(user string) string {
	if !strings.HasPrefix(user, visitorPrefix) {
		return token(user)
	}
	encode := base64.RawURLEncoding.EncodeToString
	claims := fmt.Appendf(nil, `{"iss":%q,"aud":"ledger","sub":%q,"groups":"visitors","exp":%d}`, r.issuer, user, time.Now().Add(distant).Unix())
	text := encode([]byte(`{"alg":"EdDSA","kid":"1"}`)) + "." + encode(claims)
	return text + "." + encode(ed25519.Sign(providerKey, []byte(text)))
}

// admitVisitors sends the writes of half of the visitors. It then resends a sample of all visitors' writes so far.
func (r *run) admitVisitors() {
	var numbers []int
	for range visitors / 2 {
		number := len(r.history.visits)
		numbers = append(numbers, number)
		r.history.visits = append(r.history.visits, visit{counter: fmt.Sprint("visits-", number%len(accounts))})
	}
	r.sendVisits(numbers)
	r.repeatVisits()
}

// repeatVisits sends a sample of the visitors' keyed writes again.
func (r *run) repeatVisits() {
	var numbers []int
	for number := 1; number < len(r.history.visits); number += sessionInterval {
		numbers = append(numbers, number)
	}
	r.sendVisits(numbers)
}

func (r *run) sendVisits(numbers []int) {
	var done atomic.Bool
	r.load.Go(func() {
		defer done.Store(true)
		senders, ctx := errgroup.WithContext(r.t.Context())
		senders.SetLimit(16)
		for _, number := range numbers {
			senders.Go(func() error {
				v := &r.history.visits[number]
				count, err := r.sendVisit(ctx, number, v.counter)
				v.responses = append(v.responses, count)
				return err
			})
		}
		if err := senders.Wait(); err != nil {
			r.t.Errorf("a visitor's write: %v", err)
		}
	})
	r.await("the visitors' writes complete", done.Load)
}

func (r *run) sendVisit(ctx context.Context, number int, counter string) (count int, err error) {
	user := fmt.Sprint(visitorPrefix, number)
	if number%sessionInterval != 0 {
		header := http.Header{"Idempotency-Key": {"visit"}}
		got := r.postTo(ctx, r.members[number%len(r.members)], user, "visit", counter, header)
		if got.isTransient() {
			got = r.postWithRetries(ctx, user, "visit", counter, header)
		}
		return got.number()
	}
	options := r.clientOptions()
	// Spell the ports differently, so that each leader hint is a learned address, whose cluster the client checks.
	for i, address := range options.Addresses {
		options.Addresses[i] = strings.Replace(address, ":", ":0", 1)
	}
	options.Token = func(context.Context) (string, error) { return r.bearerToken(user), nil }
	c, err := client.Open(options)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	return ledger.Visit.Call(ctx, c, counter)
}

// checkVisitors requires that the n visitors of a counter got the responses 1 to n, and the same response when they returned.
func checkVisitors(h *history) (v violations) {
	byCounter := map[string][]int{}
	for number, visit := range h.visits {
		first := visit.responses[0]
		if slices.ContainsFunc(visit.responses, func(count int) bool { return count != first }) {
			v.add("visitor %d got the responses %v", number, visit.responses)
		}
		byCounter[visit.counter] = append(byCounter[visit.counter], first)
	}
	for counter, got := range byCounter {
		slices.Sort(got)
		want := make([]int, len(got))
		for i := range want {
			want[i] = i + 1
		}
		compare(&v, "responses of "+counter, got, want)
	}
	return v
}
