package config

import (
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/system/input"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/system/tomlfile"
)

// OIDC configures authentication with the tokens of an OpenID Connect provider.
//
// A token may have 14 KiB. Its user claim must have 1 to 255 printable ASCII characters without spaces. A selected claim whose name
// ends in "email" requires NAME_verified; for the primary address, email_verified or Entra ID's xms_edov suffices. The roles claim is
// a string or a list; scope and scp are split at spaces, and dots select nested claims. A token can map to 32 roles.
//
// An unknown key causes another fetch of the keys, at most once per second. The tokens of a withdrawn key stop working after the next
// fetch, even on open connections. On Linux, SSL_CERT_FILE selects a private CA.
//
// Connect is tested against npm's oidc-provider and Kubernetes. The other settings follow each provider's documentation:
//
//	Kubernetes  roles_claim "sub" or "kubernetes.io.namespace"; mount the cluster's CA, and a service account token for token_file
//	Keycloak    roles_claim "realm_access.roles"; add an audience mapper
//	Entra ID    user_claim "oid", roles_claim "roles"; tokens omit groups above 200
//	Cognito     audience_claim "client_id", roles_claim "cognito:groups" or "scope"
//	Okta        roles_claim "scp"; use a custom authorization server
//	Auth0       roles_claim "permissions"; enable RBAC with permissions in tokens; request the audience; the issuer ends with /
//	Google      roles_claim "email"; request the scope email; send ID tokens
//	Dex         request the scope groups
type OIDC struct {
	access[*privateOIDC] //lint:ignore U1000 used by private.Of

	// Issuer is the provider's URL, exactly as it appears in the iss claim. It must use HTTPS, except on loopback.
	Issuer string
	// Audience must appear in AudienceClaim.
	Audience string
	// AudienceClaim is the claim that names the audience. Empty means "aud".
	AudienceClaim string
	// UserClaim is the claim that names the user, usually "sub".
	UserClaim string
	// RolesClaim is the claim whose values are looked up in Roles.
	RolesClaim string
	// Roles maps claim values to roles. Other values grant nothing.
	Roles map[string][]string
	// Refresh is the interval between fetches of the provider's keys. Zero means 5 minutes.
	Refresh time.Duration
	// TokenFile, if set, contains a bearer token for a provider that does not serve its keys anonymously. Each fetch reads it again.
	TokenFile string

	refreshPadding string // the white space around the refresh setting, which the server warns of
}

// These types hold the methods that only Connect's own packages call, through [private.Of].
type (
	access[V any] = private.Access[V]
	privateOIDC   OIDC
)

func (*privateOIDC) Wrap(o *OIDC) *privateOIDC { return (*privateOIDC)(o) }

// RefreshText returns Refresh as text, followed by any white space that surrounded the setting.
func (o *privateOIDC) RefreshText() string { return shortDuration(o.Refresh) + o.refreshPadding }

const oidcTable = accessTable + ".oidc"

func (o *OIDC) settings() []setting {
	return []setting{
		{"issuer", text(&o.Issuer, "an https URL without a query, or an http URL on loopback", isIssuer)},
		{"audience", nonempty(&o.Audience, "the value that the aud claim must contain")},
		{"audience_claim", optional(nonempty(&o.AudienceClaim, `the name of a claim, such as "client_id"`))},
		{"user_claim", nonempty(&o.UserClaim, `the name of a claim, such as "sub"`)},
		{"roles_claim", nonempty(&o.RolesClaim, `the name of a claim, such as "groups"`)},
		{"roles", roleMapping(&o.Roles)},
		{"refresh", optional(paddedDuration(&o.Refresh, time.Second, 24*time.Hour, &o.refreshPadding))},
		{"token_file", optional(nonempty(&o.TokenFile, "the path of a file with a bearer token"))},
	}
}

// oidc reads [access.oidc], and removes it from the tree.
func (l *loader) oidc(tree map[string]any) {
	parent, _ := tree[accessTable].(map[string]any)
	table, ok := parent["oidc"].(map[string]any)
	if !ok {
		return
	}
	delete(parent, "oidc")
	l.config.Access.OIDC = new(OIDC)
	l.completeTable(oidcTable, table, l.config.Access.OIDC.settings())
}

// nonempty is any string except "".
func nonempty(field *string, want string) value {
	return text(field, want, func(s string) bool { return s != "" })
}

// isIssuer reports whether s can be the URL of a provider. Without TLS, anyone on the network could replace its keys.
func isIssuer(s string) bool {
	trimmed := input.TrimSpace(s) // the server trims it too, and logs a warning
	u, err := url.Parse(trimmed)
	if err != nil || u.Hostname() == "" || u.User != nil || strings.ContainsAny(trimmed, "?# ") {
		return false
	}
	if u.Scheme == "http" {
		return u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
	}
	return u.Scheme == "https"
}

// roleMapping is a table from claim values to lists of roles.
func roleMapping(field *map[string][]string) value {
	const want = `a table such as { staff = ["write"] }, with nonempty lists of ` + input.WantRoles
	return newValue(field, want, parseRoleMapping, formatRoleMapping)
}

func parseRoleMapping(table map[string]any) (map[string][]string, bool) {
	mapping := make(map[string][]string)
	for claimValue, list := range table {
		items, _ := list.([]any)
		if len(items) == 0 || len(items) > input.RolesMax {
			return nil, false
		}
		for _, item := range items {
			role, _ := item.(string)
			if !input.IsRole(input.TrimSpace(role)) { // the server trims it too, and logs a warning
				return nil, false
			}
			mapping[claimValue] = append(mapping[claimValue], role)
		}
	}
	return mapping, len(mapping) > 0
}

func formatRoleMapping(mapping map[string][]string) string {
	var entries []string
	for _, claimValue := range slices.Sorted(maps.Keys(mapping)) {
		entries = append(entries, quote(claimValue)+" = "+tomlfile.Format(mapping[claimValue]))
	}
	return "{ " + strings.Join(entries, ", ") + " }"
}
