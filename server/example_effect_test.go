package server_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

type Signups struct {
	Welcomed statemachine.Map[string, bool]
	Mails    statemachine.Outbox[string]
}

func (s *Signups) signUp(m statemachine.Meta, address string) (key string, err error) {
	if s.Mails.Full() {
		return "", ErrBacklog
	}
	return s.Mails.Add(m, address), nil
}

func (s *Signups) mails() *statemachine.Outbox[string] { return &s.Mails }

func (s *Signups) mailed(_ statemachine.Meta, address string, _ struct{}, err error) {
	s.Welcomed.Set(address, err == nil)
}

var (
	SignUp     = statemachine.Write("signup", (*Signups).signUp)
	Mail       = statemachine.Effect("mail", (*Signups).mails, (*Signups).mailed)
	ErrBacklog = statemachine.NewError("BACKLOG", "too many unsent mails")
	ErrAddress = statemachine.NewError("ADDRESS", "invalid address")
)

// httpClient does not follow redirects. The default client would repeat a POST as a GET, and return the status of another page.
var httpClient = &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}

func sendMail(ctx context.Context, _ statemachine.Caller, key, address string) (none struct{}, err error) {
	request, err := http.NewRequestWithContext(ctx, "POST", "http://mail.example/welcome", strings.NewReader(address))
	if err != nil {
		return none, err
	}
	request.Header.Set("Idempotency-Key", key)
	response, err := httpClient.Do(request)
	if err != nil {
		return none, err
	}
	defer response.Body.Close()
	switch response.StatusCode {
	case http.StatusOK:
		return none, nil
	case http.StatusUnprocessableEntity:
		return none, statemachine.Permanent(ErrAddress)
	}
	return none, fmt.Errorf("mail server: %s", response.Status)
}

func ExampleTyped_effects() {
	server.Main(server.Typed(func() *Signups { return new(Signups) }, SignUp, Mail.Bind(sendMail)))
}
