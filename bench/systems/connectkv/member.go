package main

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/connectraft/connect/internal/operate/admin"
)

// member is a server with its addresses.
type member struct {
	id                  int
	peer, client, admin string
}

// group returns the status of the member's group. It fails while the member does not serve.
func (m *member) group(ctx context.Context) (_ *admin.Group, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+m.admin+"/v1/status?group=1", nil)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, response.Body.Close()) }()
	var status admin.Status
	if err := json.NewDecoder(response.Body).Decode(&status); err != nil {
		return nil, err
	}
	if status.State != admin.StateServing || len(status.Groups) != 1 {
		return nil, errors.New("a member does not serve: " + status.NotReady)
	}
	return &status.Groups[0], nil
}
