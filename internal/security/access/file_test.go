package access

import (
	"strings"
	"testing"
)

const hash = "$pbkdf2-sha256$i=10000$AAAAAAAAAAAAAAAAAAAAAA$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"

// Every error includes its line and the allowed values, and none reveals a possible secret.
func TestParseErrors(t *testing.T) {
	token := HashToken("x")
	for _, c := range []struct {
		name, text string
		want       []string
	}{
		{"empty", "", []string{"u:1: user: missing; want " + wantUsers}},
		{"invalid TOML", "[[user]]\nname = \"a\"\npassword = hunter2\n", []string{"u:3: syntax error; want valid TOML"}},
		{"duplicate key", "[[user]]\nname = \"a\"\npassword = \"hunter2\"\npassword = \"hunter2\"\n", []string{
			"u:4: syntax error (duplicate key); want valid TOML"}},
		{"deep nesting", "[[user]]\nroles = " + strings.Repeat("[", 100) + `"hunter2"` + strings.Repeat("]", 100), []string{
			"u:2: syntax error (nested too deeply); want valid TOML"}},
		{"not an array", "user = \"hunter2\"", []string{"u:1: user: not an array of tables; want " + wantUsers}},
		{"unknown keys", "hunter = \"hunter2\"\n[[user]]\nname = \"a\"\nrole = \"read\"\npasword = \"hunter2\"\n" +
			"token = \"" + token + "\"", []string{"u:1: hunter: unknown key; want [[user]]",
			"u:5: user.pasword: unknown key; want " + wantKeys}},
		{"wrong values", "[[user]]\nname = \"a b\"\nrole = \"reader\"\npassword = \"hunter2\"\n" +
			"token = \"hunter2\"\n", []string{
			`u:2: user.name = "a b": want ` + wantName, `u:3: user.role = "reader": want ` + wantRole,
			"u:4: user.password: want " + wantPassword, "u:5: user.token: want " + wantPassword}},
		{"wrong types", "[[user]]\nname = 1\nrole = [\"read\"]\npassword = 7\n", []string{
			`u:2: user.name = 1: want ` + wantName, `u:3: user.role = ["read"]: want ` + wantRole,
			"u:4: user.password: want " + wantPassword}},
		{"missing", "[[user]]\n", []string{"u:1: user.name: missing; want " + wantName,
			"u:1: user.password: missing; want a password or a token",
			"u:1: user.role: missing; want " + wantRole}},
		{"duplicate user", strings.Repeat("[[user]]\nname = \"a\"\nrole = \"read\"\ntoken = \""+token+"\"\n", 2), []string{
			"u:6: user.name: duplicate of line 2; want a unique name for each user",
			"u:8: user.token: duplicate of line 4; want a unique token for each user"}},
	} {
		_, err := Parse("u", []byte(c.text))
		if err == nil {
			t.Errorf("%s: no error", c.name)
			continue
		}
		got := strings.Split(err.Error(), "\n")
		for _, want := range c.want {
			if !strings.Contains("\n"+err.Error()+"\n", "\n"+want+"\n") {
				t.Errorf("%s: missing error %q in\n%v", c.name, want, err)
			}
		}
		if len(got) != len(c.want) {
			t.Errorf("%s: want %d problems, got\n%v", c.name, len(c.want), err)
		}
		if strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: the error contains a secret:\n%v", c.name, err)
		}
	}
}

func TestStoredSecrets(t *testing.T) {
	for stored, isGood := range map[string]bool{
		hash: true, hashPassword("", iterationsMin): true, "": false, "hunter2": false, passwordPrefix: false,
		strings.Replace(hash, "10000", "9999", 1): false, strings.Replace(hash, "10000", "10000001", 1): false,
		strings.Replace(hash, "10000", "1e4", 1): false, hash + "$": false, hash + "A": false, hash[:len(hash)-4]: false,
	} {
		if _, ok := parsePassword(stored); ok != isGood {
			t.Errorf("parsePassword(%q): ok = %v", stored, ok)
		}
	}
	for stored, isGood := range map[string]bool{HashToken("x"): true, "": false, "sha256:": false,
		HashToken("x") + "00": false, strings.TrimPrefix(HashToken("x"), tokenPrefix): false} {
		if _, ok := parseToken(stored); ok != isGood {
			t.Errorf("parseToken(%q): ok = %v", stored, ok)
		}
	}
	p, _ := parsePassword(hashPassword("pass", iterationsMin))
	if !p.matches("pass") || p.matches("Pass") || p.matches("") {
		t.Error("the hash must match its own password and no other")
	}
}
