package input

import "strings"

// RolesMax limits a list of roles, because commands can carry the list into the log.
const RolesMax = 32

// These texts describe valid roles in error messages.
const (
	WantRole  = "1 to 64 characters of a-z, 0-9 and . _ : -"
	WantRoles = "at most 32 roles, each with " + WantRole
)

// IsRole reports whether name is a valid role name.
func IsRole(name string) bool {
	return name != "" && len(name) <= 64 && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789._:-") == ""
}

// Roles converts a decoded TOML array to a list of roles, and reports whether it is valid.
func Roles(v any) (roles []string, ok bool) {
	items, ok := v.([]any)
	for _, item := range items {
		role, _ := item.(string)
		if !IsRole(role) {
			return nil, false
		}
		roles = append(roles, role)
	}
	return roles, ok && len(roles) <= RolesMax
}
