package access

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/connectraft/connect/internal/system/positions"
)

// table is the content of a file of users. It is immutable, except for password.known.
type table struct {
	users  map[string]*user
	tokens []*user
	decoy  *password // checked for unknown users, so that timing does not reveal who exists

	replaced chan struct{} // closed when another table is current
}

type user struct {
	Entry
	password *password // nil = the user has none
	token    *digest   // likewise
}

// load parses a table. Unchanged passwords keep their fast hash.
func (u *Users) load(text []byte) (*table, error) {
	entries, r, err := parse(u.file, text)
	if err != nil {
		return nil, err
	}
	before, cost := u.current.Load(), costOf(entries)
	next := &table{users: make(map[string]*user, len(entries)), decoy: unknownPassword(cost), replaced: make(chan struct{})}
	for i, e := range entries {
		v, path := &user{Entry: e}, positions.Element(userTable, i)
		next.users[e.Name] = v
		switch old := before.find(e.Name); {
		case isEnviron(e.Password):
			v.password = unknownPassword(cost)
			v.password.known.Store(u.digest(u.fromEnviron(r, positions.Child(path, "password"), e.Password, 1)))
		case old != nil && old.Password == e.Password:
			v.password = old.password
		case e.Password != "":
			v.password, _ = parsePassword(e.Password)
		}
		if e.Token == "" {
			continue
		}
		next.tokens = append(next.tokens, v)
		if isEnviron(e.Token) {
			e.Token = HashToken(u.fromEnviron(r, positions.Child(path, "token"), e.Token, environTokenMin))
		}
		v.token, _ = parseToken(e.Token)
	}
	return next, r.err()
}

// costOf returns the highest iteration count among the users. The decoy uses it, so that an unknown user costs as much
// as a wrong password.
func costOf(entries []Entry) int {
	most := 0
	for _, e := range entries {
		if p, ok := parsePassword(e.Password); ok {
			most = max(most, p.iterations)
		}
	}
	return cmp.Or(most, iterations)
}

// fromEnviron returns the value of an environment variable, and reports a problem if it has fewer than least
// characters.
func (u *Users) fromEnviron(r *reader, path, stored string, least int) string {
	name := strings.TrimPrefix(stored, environPrefix)
	text := u.environ(name)
	if len(text) < least {
		r.report(path, strconv.Quote(stored), "too short, or not set",
			fmt.Sprintf("the environment of this process to have %s with at least %d characters", name, least))
	}
	return text
}

func (t *table) find(name string) *user {
	if t == nil {
		return nil
	}
	return t.users[name]
}
