package manual_test

import (
	"regexp"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/state/typed"
)

// captured returns the matches of the pattern's first group in the texts, sorted and deduplicated.
func captured(pattern string, texts ...string) (found []string) {
	re := regexp.MustCompile(pattern)
	for _, text := range texts {
		for _, m := range re.FindAllStringSubmatch(text, -1) {
			found = append(found, m[1])
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

func TestEveryClientErrorIsDocumented(t *testing.T) {
	text, err := readPage("clients.md")
	if err != nil {
		t.Fatal(err)
	}
	page := string(text)

	// The server writes an error as a string that starts with its code. HTTP routes match the same pattern.
	code := slices.Concat(productSources(t, repository+"/server"), productSources(t, repository+"/internal/engine/shard"), productSources(t, repository+"/internal/state/typed"))
	sent := captured(`"([A-Z]{3,}) [A-Za-z%']`, code...)
	// The HTTP port also passes a code as a separate argument, after the status.
	sent = append(sent, captured(`http\.Status\w+, "([A-Z]{3,})"`, code...)...)
	slices.Sort(sent)
	sent = slices.Compact(sent)
	sent = slices.DeleteFunc(sent, func(word string) bool { return slices.Contains([]string{"GET", "POST", "DELETE"}, word) })
	listed := captured("`([A-Z]{3,})`", page)
	listed = slices.DeleteFunc(listed, func(word string) bool { return slices.Contains([]string{"EXEC", "HELLO", "WRONGTYPE"}, word) })
	// Feeds, tables and versions declare their errors as a service does. The page may name those that exist.
	builtIn := captured(`(?:NewError\(|Code += )"([A-Z]{3,})"`, slices.Concat(code, productSources(t, repository+"/statemachine"))...)
	listed = slices.DeleteFunc(listed, func(word string) bool { return slices.Contains(builtIn, word) && !slices.Contains(sent, word) })
	if len(sent) == 0 || !slices.Equal(sent, listed) {
		t.Errorf("the server sends the codes\n%v\nand clients.md has\n%v", sent, listed)
	}

	table := slices.DeleteFunc(captured("(?m)^\\| `([A-Z]+)` \\|", page), func(code string) bool {
		return slices.Contains([]string{"ERR", "MEMORYFULL", "QUEUETIMEOUT"}, code) // these are not reserved
	})
	if codes := typed.ClusterCodes(); !slices.Equal(codes, table) {
		t.Errorf("services must not use the codes\n%v\nand the table of clients.md has\n%v", codes, table)
	}

	declared := captured(`\b(Err[A-Z]\w*) += (?:errors\.New|errcode\.Err)`, productSources(t, repository+"/client")...)
	rows := captured("(?m)^\\| `(Err\\w+)` \\|", page)
	if len(declared) == 0 || !slices.Equal(declared, rows) {
		t.Errorf("package client has the errors\n%v\nand clients.md has rows for\n%v", declared, rows)
	}
}
