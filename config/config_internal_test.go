package config

import (
	"os"
	"reflect"
	"strings"
	"testing"
	"time"
)

// The annotated file of the manual has every key, its default and its range, and loads.
func TestManual(t *testing.T) {
	manual, err := os.ReadFile("../docs/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(manual), "```toml\n")
	text, _, _ = strings.Cut(text, "```")
	c, err := Parse("configuration.md", []byte(text), Overrides{})
	if err != nil {
		t.Fatal(err)
	}
	want := Default()
	want.Cluster, want.Node, want.Members, want.Access = c.Cluster, c.Node, c.Members, c.Access
	want.TLS.Cert, want.TLS.Key, want.TLS.CA = c.TLS.Cert, c.TLS.Key, c.TLS.CA // there is no TLS unless they are set

	want.Shards.Count = c.Shards.Count // it has no default
	want.State.Storage = "memory"      // equivalent to the empty default
	if len(c.Members) != 3 || !reflect.DeepEqual(c, want) {
		t.Errorf("the manual shows other defaults:\n%s", c)
	}
	// Ranges may be broken over lines of comments.
	words := strings.Join(strings.Fields(strings.ReplaceAll(text, "\n#", "\n")), " ")
	sections := append(c.sections(), section{memberTable, c.Members[0].settings()}, section{oidcTable, c.Access.OIDC.settings()})
	for _, section := range sections {
		for _, s := range section.settings {
			// The manual names the units of sizes only once.
			if !strings.Contains(words, strings.ReplaceAll(s.want, " in B, KiB, MiB or GiB", "")) {
				t.Errorf("the manual does not say of %s.%s: %s", section.name, s.key, s.want)
			}
			isAutomatic := s.unset() && strings.Contains(text, "\n# "+s.key+" = ")
			if !isAutomatic && !strings.Contains(text, "\n"+s.key+" = ") {
				t.Errorf("the manual has no %s.%s", section.name, s.key)
			}
		}
	}
}

// A generated file must not turn an automatic value into a fixed one, or the reverse.
func TestStringOmitsOnlyAutomaticKeys(t *testing.T) {
	automatic, fixed := Default(), Default()
	fixed.Snapshot.Entries, fixed.Limits.RequestTimeout = 10_000, 10*time.Second
	for _, key := range []string{"\nentries = ", "\nrequest_timeout = "} {
		if strings.Contains(automatic.String(), key) || !strings.Contains(fixed.String(), key) {
			t.Errorf("want %q only in the second file:\n%s\n%s", key, automatic, fixed)
		}
	}
}
