package node

import (
	"encoding/json"
	"reflect"
	"testing"
)

// The literal is a peer message of release 0.8. Never change it.
func TestRelease08TransferRequest(t *testing.T) {
	const encoded = `{"ask":"transfer","to":2,"candidates":[2,3]}`
	request := controlRequest{Op: opTransfer, To: 2, Candidates: []uint64{2, 3}}
	if got, err := json.Marshal(request); string(got) != encoded || err != nil {
		t.Errorf("got %s, %v, want %s", got, err, encoded)
	}

	var got controlRequest
	if err := json.Unmarshal([]byte(encoded), &got); !reflect.DeepEqual(got, request) || err != nil {
		t.Errorf("got %+v, %v, want %+v", got, err, request)
	}
}
