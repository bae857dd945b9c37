// Package oidc verifies the tokens of an OpenID Connect provider, and maps their claims to a user and roles.
package oidc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/internal/system/dial"
)

var (
	// ErrUnavailable means that no cached key matches a token, and that the keys could not be fetched. A retry may succeed.
	ErrUnavailable = errors.New("oidc: the provider's keys are unavailable")
	// ErrExpired means that the client needs a new token.
	ErrExpired = errors.New("oidc: the token has expired")
)

// algorithms are all asymmetric, so a published key cannot be used to sign.
var algorithms = []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512,
	jose.ES256, jose.ES384, jose.ES512, jose.EdDSA}

// Verifier checks the tokens of one provider. It is safe for concurrent use.
type Verifier struct {
	config *config.OIDC
	keys   *keyCache
}

// New creates a verifier, which has no keys until Run fetches them. dialer may be nil.
func New(c *config.OIDC, dialer dial.Dialer, logger *slog.Logger) *Verifier {
	return &Verifier{config: c, keys: newKeyCache(newProvider(c.Issuer, dialer), logger)}
}

// Run keeps the keys up to date until ctx is done.
func (v *Verifier) Run(ctx context.Context) { v.keys.run(ctx, v.config.Refresh) }

// IsToken reports whether a secret has the form of a signed JWT.
func IsToken(secret string) bool {
	return strings.HasPrefix(secret, "ey") && strings.Count(secret, ".") == 2
}

// Verify authenticates the bearer of a token. It blocks only if no cached key matches. Errors are safe to return to the client.
func (v *Verifier) Verify(ctx context.Context, text string) (access.Grant, error) {
	signed, err := jose.ParseSignedCompact(text, algorithms)
	if err != nil || len(text) > access.TokenBytesMax {
		return access.Grant{}, fmt.Errorf("want a JWT of at most %d bytes, signed with RSA, ECDSA or EdDSA", access.TokenBytesMax)
	}
	payload, signer, err := v.keys.verify(ctx, signed)
	if err != nil {
		return access.Grant{}, err
	}
	checks := &oidc.Config{ClientID: v.config.Audience, SupportedSigningAlgs: []string{signed.Signatures[0].Header.Algorithm}}
	token, err := oidc.NewVerifier(v.config.Issuer, verifiedPayload(payload), checks).Verify(ctx, text)
	if _, isExpired := errors.AsType[*oidc.TokenExpiredError](err); isExpired {
		return access.Grant{}, ErrExpired
	}
	var claims map[string]any
	if err == nil {
		err = token.Claims(&claims)
	}
	if err != nil {
		return access.Grant{}, err
	}
	if v.config.UserClaim == "email" && claims["email_verified"] != true { // many providers let users enter any address
		return access.Grant{}, errors.New("the claim email_verified is not true")
	}
	user, _ := lookup(claims, v.config.UserClaim).(string)
	return access.Claims{User: user, Roles: v.roles(claims), Expiry: token.Expiry, Withdrawn: signer.withdrawn}.Grant()
}

// verifiedPayload is the oidc.KeySet for one token, whose signature keyCache has verified. The cache is not a KeySet itself, because
// go-oidc would return neither the signing key nor an error that matches ErrUnavailable.
type verifiedPayload []byte

func (p verifiedPayload) VerifySignature(context.Context, string) ([]byte, error) { return p, nil }

// roles maps the values of the roles claim.
func (v *Verifier) roles(claims map[string]any) (roles []string) {
	name, mapping := v.config.RolesClaim, v.config.Roles
	switch claim := lookup(claims, name).(type) {
	case string:
		if name != "scope" && name != "scp" { // only these are space-separated; the name of a group may contain spaces
			return mapping[claim]
		}
		for scope := range strings.SplitSeq(claim, " ") {
			roles = append(roles, mapping[scope]...)
		}
	case []any:
		for _, item := range claim {
			if value, ok := item.(string); ok {
				roles = append(roles, mapping[value]...)
			}
		}
	}
	return roles
}

// lookup returns a claim, or nil. Unless a claim has exactly this name, dots select nested objects.
func lookup(claims map[string]any, name string) any {
	outer, inner, isPath := strings.Cut(name, ".")
	if value, ok := claims[name]; ok || !isPath {
		return value
	}
	nested, _ := claims[outer].(map[string]any)
	return lookup(nested, inner)
}
