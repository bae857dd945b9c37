package typecheck

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/rollout"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/state/typed"
)

func binaryOf[A, R any](name string, isRead bool) *Binary {
	d := typed.Declare(name, isRead, reflect.TypeFor[A](), reflect.TypeFor[R]())
	return &Binary{Commands: map[string]typed.Signature{name: d.Signature()}}
}

func takes[A any]() *Binary   { return binaryOf[A, bool]("get", true) }
func returns[R any]() *Binary { return binaryOf[bool, R]("get", true) }

func TestChangesThatAffectClients(t *testing.T) {
	type (
		one      struct{ Paid int }
		two      struct{ Paid, Balance int }
		inserted struct{ Paid, Fee, Balance int }
		tree     struct{ Children []tree }
		raw      struct{ Body json.RawMessage }
		plain    struct {
			Body json.RawMessage `connect:"plain"`
		}
		upper struct {
			Amount int `json:"PAID,string,omitempty"`
		}
	)
	for i, test := range []struct {
		running, next     *Binary
		breaking, warning string
	}{
		{returns[tree](), returns[tree](), "", ""},
		{returns[one](), returns[two](), "", ""},
		{takes[one](), takes[upper](), "", ""},
		{returns[two](), returns[inserted](), `in the response to "get", Balance was field 2 and is now field 3`, ""},
		{returns[[]*one](), returns[[]*upper](), `the JSON name of Paid was "paid" and is now "PAID"`, "may now be omitted"},
		{returns[int64](), returns[time.Duration](), "different JSON encoding", ""},
		{returns[plain](), returns[raw](), "Body now has a different JSON encoding", ""},
		{returns[int32](), returns[int64](), "", "may not fit"},
		{returns[two](), returns[one](), "", "Balance is missing"},
		{takes[one](), takes[struct{ Sum int }](), `in the arguments of "get", the JSON name of Paid`, ""},
		{takes[upper](), takes[one](), `option "string"`, ""},
		{takes[int](), takes[string](), "was int and is now string", ""},
		{takes[one](), takes[two](), "", "Redis clients"},
		{takes[int](), binaryOf[int, bool]("get", false), "between read and write", ""},
		{takes[int](), binaryOf[int, bool]("fetch", true), "", `"get" was removed`},
	} {
		has := func(list []string, want string) bool {
			return (len(list) == 0) == (want == "") && strings.Contains(strings.Join(list, "\n"), want)
		}
		if got := checkClients(test.running, test.next); !has(got.Breaking, test.breaking) || !has(got.Warnings, test.warning) {
			t.Errorf("case %d: %+v, want %q and %q", i, got, test.breaking, test.warning)
		}
	}

}

func TestUpgradePredictsDeniedTenants(t *testing.T) {
	type hidden struct {
		Hash string `json:"-"`
	}
	type plain struct {
		Hash string `json:"-" connect:"plain"`
	}
	for i, test := range []struct {
		release  string
		next     *Binary
		warnings int
	}{
		{rollout.PreviousRelease, takes[hidden](), 1},
		{rollout.PreviousRelease, binaryOf[string, hidden]("put", false), 1},
		{rollout.PreviousRelease, takes[plain](), 0},
		{rollout.NewestFormat.String(), takes[hidden](), 0},
	} {
		var check admin.UpgradeCheckResponse
		test.next.FormatLevel = rollout.NewestFormat
		test.next.CheckHiddenFields(&admin.Status{Release: test.release}, &check)

		if got := check.Clients.Warnings; len(got) != test.warnings {
			t.Errorf("case %d: got the warnings %q, want %d", i, got, test.warnings)
		}
	}
}

func TestUpgradePredictsRejectedURLs(t *testing.T) {
	type untagged struct{ Token []byte }
	type unaffected struct {
		Key    []byte `connect:"raw"`
		Hash   []byte `json:"-"`
		Body   json.RawMessage
		Nested untagged
	}
	for i, test := range []struct {
		release string
		next    *Binary
		want    string
	}{
		{rollout.PreviousRelease, takes[untagged](), `in the arguments of "get", the []byte token now gets status 400`},
		{rollout.PreviousRelease, takes[[][]byte](), "value:base64"},
		{rollout.PreviousRelease, takes[unaffected](), ""},
		{rollout.PreviousRelease, binaryOf[untagged, bool]("put", false), ""},
		{rollout.NewestFormat.String(), takes[untagged](), ""},
	} {
		var check admin.UpgradeCheckResponse
		test.next.FormatLevel = rollout.NewestFormat
		test.next.CheckURLs(&admin.Status{Release: test.release}, &check)

		got := strings.Join(check.Clients.Breaking, "\n")
		if (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
			t.Errorf("case %d: got %q, want %q", i, got, test.want)
		}
	}
}
