package access

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/BurntSushi/toml"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/system/input"
	"github.com/connectraft/connect/internal/system/positions"
)

const (
	userTable    = "user"
	usersMax     = 1000 // every token that a client presents is compared with all users
	fileBytesMax = 1 << 20
)

// Entry is a user as the file has it.
type Entry struct {
	Name     string
	Role     Role
	Password string // of HashPassword or env:NAME; "" = the user has none
	Token    string // of HashToken or env:NAME; "" = the user has none
}

var namePattern = regexp.MustCompile(`^[A-Za-z0-9._@-]{1,64}$`)

// What is allowed, for messages.
const (
	wantUsers    = "[[user]] for each user, with a name, a role and a password or a token"
	wantName     = "1 to 64 characters of a-z, A-Z, 0-9 and . _ @ -"
	wantRole     = "read, write or admin"
	wantPassword = "what connect user add writes, or env:NAME"
	wantKeys     = "name, role, password or token"
)

// CheckName says what is wrong with the name of a user.
func CheckName(name string) error {
	if !namePattern.MatchString(name) {
		return fmt.Errorf("name %q: want %s", name, wantName)
	}
	return nil
}

// Parse reads a file of users; file is the name used in problems. The error is a *config.Error that lists every
// problem. No problem quotes a password or a token, or a value that might be a misplaced one.
func Parse(file string, data []byte) ([]Entry, error) {
	entries, _, err := parse(file, data)
	return entries, err
}

func parse(file string, data []byte) ([]Entry, *reader, error) {
	text := input.Text(data)
	r := &reader{file: file, places: positions.Of(text), seen: make(map[string]string)}
	tree, line := decode(text)
	if line > 0 {
		r.problems = []config.Problem{{File: file, Line: line, Reason: syntaxReason(text, line), Want: "valid TOML"}}
		return nil, r, r.err()
	}
	entries := r.users(tree[userTable])
	delete(tree, userTable)
	for _, key := range slices.Sorted(maps.Keys(tree)) {
		r.report(positions.Child("", key), "", "unknown key", "[[user]]")
	}
	return entries, r, r.err()
}

// syntaxReason describes a syntax error in a line. The message of the library is not used, because it may quote a secret.
func syntaxReason(text string, line int) string {
	const reason = "not TOML from here on"
	if lines := strings.Split(text, "\n"); line <= len(lines) {
		for _, r := range strings.TrimSuffix(lines[line-1], "\r") {
			if r != '\t' && !unicode.IsPrint(r) || unicode.In(r, unicode.Pi, unicode.Pf) { // invisible, or typographic quotes
				return fmt.Sprintf("%s (the line has the character %U)", reason, r)
			}
		}
	}
	if line > 1 { // else the library may panic
		if _, err := toml.Decode(text, new(map[string]any)); err != nil && strings.Contains(err.Error(), "already been defined") {
			return reason + " (the table has this key already)"
		}
	}
	return reason
}

// decode reads TOML into Go's general types, or returns the line of the first syntax error. A panic in the library
// counts as an error in line 1.
func decode(text string) (tree map[string]any, line int) {
	defer func() {
		if recover() != nil {
			line = 1
		}
	}()
	_, err := toml.Decode(text, &tree)
	if e, ok := errors.AsType[toml.ParseError](err); ok {
		return nil, max(e.Position.Line, 1)
	}
	if err != nil {
		return nil, 1
	}
	return tree, 0
}

// reader gathers what is wrong with a file.
type reader struct {
	file     string
	places   map[string]positions.Position
	seen     map[string]string // where each name and each token stands
	problems []config.Problem
}

func (r *reader) err() error {
	if len(r.problems) == 0 {
		return nil
	}
	slices.SortStableFunc(r.problems, func(a, b config.Problem) int { return cmp.Compare(a.Line, b.Line) })
	return &config.Error{Problems: r.problems}
}

// report adds a problem of the key at a path. value is shown.
func (r *reader) report(path, value, reason, want string) {
	key, _, isElement := strings.Cut(path, "[")
	if isElement {
		_, rest, _ := strings.Cut(path, "]")
		key += rest
	}
	r.problems = append(r.problems, config.Problem{File: r.file, Line: max(r.places[path].Line, 1), Key: key, Value: value,
		Reason: reason, Want: want})
}

// users reads the array of tables, in either of its two forms.
func (r *reader) users(v any) []Entry {
	tables, ok := v.([]map[string]any)
	if list, isList := v.([]any); isList {
		ok = true
		for _, item := range list {
			table, isTable := item.(map[string]any)
			tables, ok = append(tables, table), ok && isTable
		}
	}
	switch {
	case v == nil || ok && len(tables) == 0:
		r.report(userTable, "", "missing", wantUsers)
		return nil
	case !ok:
		r.report(userTable, "", "not an array of tables", wantUsers)
		return nil
	case len(tables) > usersMax:
		r.report(positions.Element(userTable, usersMax), "", "too many users", fmt.Sprintf("at most %d", usersMax))
		return nil
	}
	entries := make([]Entry, len(tables))
	for i, table := range tables {
		entries[i] = r.user(positions.Element(userTable, i), table)
	}
	return entries
}

func (r *reader) user(path string, table map[string]any) (e Entry) {
	texts := make(map[string]string)
	for _, key := range slices.Sorted(maps.Keys(table)) {
		text, isText := table[key].(string)
		where := positions.Child(path, key)
		isGood, want := false, ""
		switch key {
		case "name":
			isGood, want = namePattern.MatchString(text), wantName
		case "role":
			e.Role, isGood = ParseRole(text)
			want = wantRole
		case "password":
			_, isGood = parsePassword(text)
			isGood, want = isGood || isEnviron(text), wantPassword
		case "token":
			_, isGood = parseToken(text)
			isGood, want = isGood || isEnviron(text), wantPassword
		default:
			r.report(where, "", "unknown key", wantKeys)
			continue
		}
		texts[key] = text
		switch {
		case !isText || !isGood:
			shown := r.places[where].Source
			if key != "name" && key != "role" || len(shown) > 100 {
				shown = ""
			}
			reason := ""
			if flaw := input.SecretFlaw(text); flaw != "" {
				reason = "it " + flaw
			}
			r.report(where, shown, reason, want)
		case key == "name" || key == "token":
			r.checkUnique(where, key, text)
		}
	}
	for _, required := range []struct{ key, want string }{{"name", wantName}, {"role", wantRole}} {
		if _, ok := texts[required.key]; !ok {
			r.missing(path, required.key, required.want)
		}
	}
	_, hasPassword := texts["password"]
	if _, hasToken := texts["token"]; !hasPassword && !hasToken {
		r.missing(path, "password", "a password or a token")
	}
	e.Name, e.Password, e.Token = texts["name"], texts["password"], texts["token"]
	return e
}

// checkUnique reports a name or token that another user already has.
func (r *reader) checkUnique(path, key, text string) {
	if first, twice := r.seen[key+text]; twice {
		r.report(path, "", fmt.Sprintf("the same as in line %d", r.places[first].Line), "another "+key+" for each user")
		return
	}
	r.seen[key+text] = path
}

func (r *reader) missing(path, key, want string) {
	r.report(path, "", "missing", want)
	r.problems[len(r.problems)-1].Key = userTable + "." + key
}

var environPattern = regexp.MustCompile(`^` + environPrefix + `[A-Za-z_][A-Za-z0-9_]*$`)

func isEnviron(stored string) bool { return environPattern.MatchString(stored) }

// read reads a file of users. It limits the bytes read, and does not trust the file's size.
func read(path string) ([]byte, error) {
	data, err := readBounded(path)
	if err == nil {
		return data, nil
	}
	return nil, &config.Error{Problems: []config.Problem{{File: path, Reason: input.WhyUnreadable(path, err),
		Want: "a readable file of users of at most 1 MiB", Err: err}}}
}

func readBounded(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	data, err := io.ReadAll(io.LimitReader(file, fileBytesMax+1))
	if err == nil && len(data) > fileBytesMax {
		err = errors.New("the file is larger")
	}
	return data, err
}
