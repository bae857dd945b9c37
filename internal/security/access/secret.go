package access

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
)

const (
	// iterations is the PBKDF2-SHA-256 count that OWASP recommends. One hash takes 0.1 to 0.2 s of CPU.
	iterations    = 600_000
	iterationsMin = 10_000
	iterationsMax = 10_000_000
	saltBytes     = 16

	passwordPrefix = "$pbkdf2-sha256$i="
	tokenPrefix    = "sha256:"
	environPrefix  = "env:"

	environTokenMin = 16 // characters; guessing tokens is not rate-limited
)

// digest is a fast hash.
type digest = [sha256.Size]byte

// password is the stored hash of a password.
type password struct {
	iterations int
	salt, hash []byte
	known      atomic.Pointer[digest] // keyed hash of the right password; nil = no successful login yet
	given      []*digest              // keyed hashes of the forms of a password in the environment
}

// HashPassword returns the form in which a file of users stores a password.
func HashPassword(text string) string { return hashPassword(text, iterations) }

func hashPassword(text string, iterations int) string {
	p := &password{iterations: iterations, salt: random(saltBytes)}
	encode := base64.RawStdEncoding.EncodeToString
	return fmt.Sprintf("%s%d$%s$%s", passwordPrefix, iterations, encode(p.salt), encode(p.derive(text)))
}

// parsePassword is the inverse of HashPassword.
func parsePassword(stored string) (*password, bool) {
	rest, ok := strings.CutPrefix(stored, passwordPrefix)
	parts := strings.Split(rest, "$")
	if !ok || len(parts) != 3 {
		return nil, false
	}
	count, err := strconv.Atoi(parts[0])
	salt, errSalt := base64.RawStdEncoding.DecodeString(parts[1])
	hash, errHash := base64.RawStdEncoding.DecodeString(parts[2])
	ok = err == nil && errSalt == nil && errHash == nil && iterationsMin <= count && count <= iterationsMax &&
		len(salt) >= saltBytes/2 && len(hash) == sha256.Size
	return &password{iterations: count, salt: salt, hash: hash}, ok
}

// unknownPassword returns a random hash that no password matches.
func unknownPassword(iterations int) *password {
	return &password{iterations: iterations, salt: random(saltBytes), hash: random(sha256.Size)}
}

func (p *password) derive(text string) []byte {
	key, err := pbkdf2.Key(sha256.New, text, p.salt, p.iterations, sha256.Size)
	if err != nil {
		panic(err) // salt and size are what they must be
	}
	return key
}

// matches checks a password with the slow hash.
func (p *password) matches(text string) bool { return hmac.Equal(p.derive(text), p.hash) }

// knows reports whether a password with this digest was right before, or is in the environment.
func (p *password) knows(shown *digest) bool {
	isShown := func(d *digest) bool { return d != nil && hmac.Equal(d[:], shown[:]) }
	return isShown(p.known.Load()) || slices.ContainsFunc(p.given, isShown)
}

// NewToken returns a token that nobody can guess.
func NewToken() string { return base64.RawURLEncoding.EncodeToString(random(sha256.Size)) }

// HashToken returns the form in which a file of users stores a token.
func HashToken(token string) string {
	sum := sha256.Sum256([]byte(token))
	return tokenPrefix + hex.EncodeToString(sum[:])
}

func parseToken(stored string) (*digest, bool) {
	text, ok := strings.CutPrefix(stored, tokenPrefix)
	sum, err := hex.DecodeString(text)
	if !ok || err != nil || len(sum) != sha256.Size {
		return nil, false
	}
	return (*digest)(sum), true
}

func random(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.Read(b) // never fails
	return b
}
