package access

import "testing"

// Before backup was a built-in role, a provider's tokens could already map to that name.
func TestProviderTokensHaveOnlyACustomBackupRole(t *testing.T) {
	if _, err := (Claims{User: "ann", Roles: []string{"backup"}}).Grant(); err != ErrNoRole {
		t.Errorf("got %v, want ErrNoRole", err)
	}

	g, err := Claims{User: "ann", Roles: []string{"backup", "read"}}.Grant()
	if err != nil || !g.Has("backup") || g.HasBuiltIn(Backup) {
		t.Errorf("got %+v and %v, want only the custom role", g.user, err)
	}
}
