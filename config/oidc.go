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
		{"issuer", issuer{nonempty{&o.Issuer, "an https URL without a query, or an http URL on loopback"}}},
		{"audience", nonempty{&o.Audience, "the value that the aud claim must contain"}},
		{"audience_claim", optionalText{nonempty{&o.AudienceClaim, `the name of a claim, such as "client_id"`}}},
		{"user_claim", nonempty{&o.UserClaim, `the name of a claim, such as "sub"`}},
		{"roles_claim", nonempty{&o.RolesClaim, `the name of a claim, such as "groups"`}},
		{"roles", roleMapping{&o.Roles}},
		{"refresh", optionalDuration{duration{&o.Refresh, time.Second, 24 * time.Hour}, &o.refreshPadding}},
		{"token_file", optionalText{nonempty{&o.TokenFile, "the path of a file with a bearer token"}}},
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
	settings := l.config.Access.OIDC.settings()
	for _, s := range settings {
		if table[s.key] == nil && s.required() {
			l.missing(oidcTable, s)
		}
	}
	l.table(oidcTable, table, settings)
}

// optionalDuration is omitted while it is zero. It may be surrounded by white space.
type optionalDuration struct {
	duration
	padding *string
}

func (d optionalDuration) set(v any) bool {
	s, _ := v.(string)
	trimmed := input.TrimSpace(s)
	*d.padding = strings.Replace(s, trimmed, "", 1)
	return d.duration.set(trimmed)
}

func (d optionalDuration) String() string { return quote(shortDuration(*d.field) + *d.padding) }

// optionalText is omitted while it is empty.
type optionalText struct{ nonempty }

// nonempty is any string except "".
type nonempty struct {
	field       *string
	description string
}

func (n nonempty) set(v any) bool {
	s, _ := v.(string)
	return setIf(n.field, s, s != "")
}

func (n nonempty) want() string   { return n.description }
func (n nonempty) String() string { return quote(*n.field) }

// issuer is the URL of a provider. Without TLS, anyone on the network could replace its keys.
type issuer struct{ nonempty }

func (i issuer) set(v any) bool {
	s, _ := v.(string)
	trimmed := input.TrimSpace(s) // the server trims it too, and logs a warning
	u, err := url.Parse(trimmed)
	if err != nil || u.Hostname() == "" || u.User != nil || strings.ContainsAny(trimmed, "?# ") {
		return false
	}
	if u.Scheme == "http" {
		return setIf(i.field, s, u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())
	}
	return setIf(i.field, s, u.Scheme == "https")
}

// roleMapping is a table from claim values to lists of roles.
type roleMapping struct{ field *map[string][]string }

func (m roleMapping) set(v any) bool {
	table, _ := v.(map[string]any)
	mapping := make(map[string][]string)
	for claimValue, list := range table {
		items, _ := list.([]any)
		if len(items) == 0 || len(items) > input.RolesMax {
			return false
		}
		for _, item := range items {
			role, _ := item.(string)
			if !input.IsRole(input.TrimSpace(role)) { // the server trims it too, and logs a warning
				return false
			}
			mapping[claimValue] = append(mapping[claimValue], role)
		}
	}
	return setIf(m.field, mapping, len(mapping) > 0)
}

func (m roleMapping) want() string {
	return `a table such as { staff = ["write"] }, with nonempty lists of ` + input.WantRoles
}

func (m roleMapping) String() string {
	var entries []string
	for _, claimValue := range slices.Sorted(maps.Keys(*m.field)) {
		entries = append(entries, quote(claimValue)+" = "+quoteList((*m.field)[claimValue]))
	}
	return "{ " + strings.Join(entries, ", ") + " }"
}
