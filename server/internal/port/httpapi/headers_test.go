package httpapi

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/watch"
)

func TestParseWatchOptions(t *testing.T) {
	const text, restored = "7-0123456789abcdef", "9-0123456789abcdef-20260102030405-00ff00ff00ff00ff"
	id := responseID{index: 7, digest: "0123456789abcdef"}
	later := responseID{index: 9, digest: id.digest, generation: "20260102030405-00ff00ff00ff00ff"}
	if id.String() != text || later.String() != restored {
		t.Errorf("response IDs = %v and %v, want index-digest and index-digest-generation", id, later)
	}
	stream := watchOptions{isStream: true, wait: waitDefault}
	for _, test := range []struct {
		headers string // separated by |
		want    watchOptions
		wantErr string
	}{
		{headers: "Accept: */*"},
		{headers: "Accept: text/*"},
		{headers: "Accept: application/json, text/event-stream"},
		{headers: "Accept: text/event-stream;q=0"},
		{headers: "Accept: text/event-stream;q=x"},
		{headers: "Accept: text/event-streams"},
		{headers: "Last-Event-ID: of another server"},
		{headers: "Connect-After: "},
		{headers: "Accept: Text/Event-Stream; charset=utf-8", want: stream},
		{headers: "Accept: application/json;q=0.5|Accept: text/event-stream, */*", want: stream},
		{headers: "Accept: text/event-stream|Last-Event-ID: ", want: stream},
		{headers: "Accept: text/event-stream|Connect-After: " + text, want: watchOptions{isStream: true, after: id, wait: waitDefault}},
		{headers: "Accept: text/event-stream|Connect-After: " + text + "|Last-Event-ID: " + restored,
			want: watchOptions{isStream: true, after: later, wait: waitDefault}},
		{headers: "Connect-After: " + text, want: watchOptions{after: id, wait: waitDefault}},
		{headers: "Connect-After: " + text + "|Connect-Wait: 0", want: watchOptions{after: id}},
		{headers: "Connect-Wait: 1.5", want: watchOptions{wait: 1500 * time.Millisecond}},
		{headers: "Connect-Wait: 10m", want: watchOptions{wait: waitMax}},
		{headers: "Connect-Wait: 601", wantErr: `Connect-Wait is "601": want a duration from 0s to 10m`},
		{headers: "Connect-Wait: -1s", wantErr: "Connect-Wait is"},
		{headers: "Connect-Wait: soon", wantErr: "Connect-Wait is"},
		{headers: "Connect-Wait: 99999999999999999999", wantErr: "Connect-Wait is"},
		{headers: "Connect-Wait: 1|Connect-Wait: 2", wantErr: "Connect-Wait is"},
		{headers: "Connect-After: 7", wantErr: `Connect-After is "7": want the unmodified Connect-Id`},
		{headers: "Connect-After: " + text[:10], wantErr: "Connect-After is"},
		{headers: "Connect-After: 9999999999999999999" + text, wantErr: "Connect-After is"},
		{headers: "Connect-After: " + restored + "|Connect-After: " + text, wantErr: "Connect-After is"},
		{headers: "Accept: text/event-stream|Last-Event-ID: " + text + "-", wantErr: "Last-Event-ID is"},
		{headers: "Accept: text/event-stream|Connect-Wait: 30", want: stream},
	} {
		h := http.Header{}
		for line := range strings.SplitSeq(test.headers, "|") {
			name, value, _ := strings.Cut(line, ": ")
			h.Add(name, value)
		}
		got, err := parseWatchOptions(h, &commands.Spec{Kind: commands.Read})
		if test.wantErr == "" && (err != nil || got != test.want) ||
			test.wantErr != "" && (err == nil || !strings.Contains(err.Error(), test.wantErr)) {
			t.Errorf("%s: %+v, %v, want %+v, %q", test.headers, got, err, test.want, test.wantErr)
		}
	}
}

func TestResponseIDAdvance(t *testing.T) {
	one, two := &watch.Response{Bytes: []byte("1")}, &watch.Response{Bytes: []byte("2")}
	var id responseID
	for i, step := range []struct {
		watch.Message
		isChanged, isReset bool
	}{
		{watch.Message{Generation: "a", Index: 5, Response: one}, true, false},
		{watch.Message{Generation: "a", Index: 6}, false, false},
		{watch.Message{Generation: "a", Index: 7, Response: one}, false, false},
		{watch.Message{Generation: "a", Index: 7, Response: two}, true, false},
		{watch.Message{Generation: "a", Index: 6, Response: two}, true, true},
		{watch.Message{Generation: "b", Index: 9, Response: two}, true, true},
	} {
		if isChanged, isReset := id.advance(step.Message); isChanged != step.isChanged || isReset != step.isReset || id.index != step.Index {
			t.Errorf("step %d: changed %v, reset %v, ID %v", i, isChanged, isReset, id)
		}
	}
}
