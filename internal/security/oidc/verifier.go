// Package oidc verifies the tokens of an OpenID Connect provider, and maps their claims to a user and roles.
package oidc

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/internal/system/dial"
	"github.com/connectraft/connect/internal/system/input"
	"github.com/connectraft/connect/internal/system/private"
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
	c = trimSettings(*c, logger)
	return &Verifier{config: c, keys: newKeyCache(newProvider(c.Issuer, c.TokenFile, dialer), logger)}
}

// trimSettings removes the white space around pasted settings, which would otherwise match no token.
func trimSettings(c config.OIDC, logger *slog.Logger) *config.OIDC {
	trim := func(key, value string) string {
		trimmed := cmp.Or(input.TrimSpace(value), value) // a blank value must not match an empty claim
		if trimmed != value {
			logger.Warn("ignoring white space around a setting", "key", "access.oidc."+key, "value", value)
		}
		return trimmed
	}
	c.Issuer, c.TokenFile = trim("issuer", c.Issuer), trim("token_file", c.TokenFile)
	c.Audience, c.AudienceClaim = trim("audience", c.Audience), trim("audience_claim", c.AudienceClaim)
	c.UserClaim, c.RolesClaim = trim("user_claim", c.UserClaim), trim("roles_claim", c.RolesClaim)
	trim("refresh", private.Of(&c).RefreshText()) // only warns, because the duration is already parsed
	mapping := make(map[string][]string)
	for value, roles := range c.Roles {
		for _, role := range roles { // the untrimmed key stays, because a group's name may really end with a space
			mapping[value] = append(mapping[value], trim("roles", role))
		}
		if trimmed := trim("roles", value); c.Roles[trimmed] == nil {
			mapping[trimmed] = append(mapping[trimmed], mapping[value]...)
		}
	}
	c.Roles = mapping
	return &c
}

// Run keeps the keys up to date until ctx is done.
func (v *Verifier) Run(ctx context.Context) { v.keys.run(ctx, v.config.Refresh) }

// IsToken reports whether a secret has the form of a signed JWT.
func IsToken(secret string) bool {
	return strings.HasPrefix(secret, "ey") && strings.Count(secret, ".") == 2
}

// IsIssuerOf reports whether a secret is a JWT that names this provider as its issuer. It does not check the signature.
func (v *Verifier) IsIssuerOf(secret string) bool {
	var claims struct{ Iss string }
	signed, err := jose.ParseSignedCompact(secret, algorithms)
	if err != nil || json.Unmarshal(signed.UnsafePayloadWithoutVerification(), &claims) != nil {
		return false
	}
	return claims.Iss == v.config.Issuer || "https://"+claims.Iss == v.config.Issuer // Google may omit the scheme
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
	// go-oidc looks for the audience only in aud, so claimSet checks it instead.
	checks := &oidc.Config{SkipClientIDCheck: true, SupportedSigningAlgs: []string{signed.Signatures[0].Header.Algorithm}}
	token, err := oidc.NewVerifier(v.config.Issuer, verifiedPayload(payload), checks).Verify(ctx, text)
	if _, isExpired := errors.AsType[*oidc.TokenExpiredError](err); isExpired {
		return access.Grant{}, ErrExpired
	}
	var claims claimSet
	if err == nil {
		err = token.Claims(&claims)
	}
	if err == nil {
		err = claims.check(v.config)
	}
	if err != nil {
		return access.Grant{}, err
	}
	user, _ := claims.lookup(v.config.UserClaim).(string)
	return access.Claims{User: user, Roles: claims.roles(v.config), Expiry: token.Expiry, Withdrawn: signer.withdrawn}.Grant()
}

// verifiedPayload is the oidc.KeySet for one token, whose signature keyCache has verified. The cache is not a KeySet itself, because
// go-oidc would return neither the signing key nor an error that matches ErrUnavailable.
type verifiedPayload []byte

func (p verifiedPayload) VerifySignature(context.Context, string) ([]byte, error) { return p, nil }
