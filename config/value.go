package config

import (
	"fmt"
	"net"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/system/input"
	"github.com/connectraft/connect/internal/system/tomlfile"
)

// value converts one key between TOML and a field of Config.
type value struct {
	// field is a pointer to the field.
	field any
	// set stores a decoded TOML value, and reports whether it is allowed. The field is unchanged when it is not.
	set func(v any) bool
	// want says what is allowed.
	want string
	// format returns the field as TOML.
	format func() string

	// isOptional makes Config.String omit the key while the field is empty.
	isOptional bool
	// isVerbatim keeps the quotes and white space around a flag or a variable: see checkPaths.
	isVerbatim bool
	// example is set only for the address of a member.
	example string
}

// newValue returns the value for a key that the TOML library decodes as a D.
func newValue[D, T any](field *T, want string, parse func(D) (T, bool), format func(T) string) value {
	set := func(v any) bool {
		decoded, hasType := v.(D)
		parsed, isValid := parse(decoded)
		if !hasType || !isValid {
			return false
		}
		*field = parsed
		return true
	}
	return value{field: field, set: set, want: want, format: func() string { return format(*field) }}
}

func optional(v value) value {
	v.isOptional = true
	return v
}

// required reports whether a key of [[member]] or [access.oidc] must be there.
func (v value) required() bool {
	_, isBoolean := v.field.(*bool)
	return !v.isOptional && !isBoolean
}

// unset reports whether an optional key has no value, so that String omits it.
func (v value) unset() bool {
	field := reflect.ValueOf(v.field).Elem()
	isEmptyList := field.Kind() == reflect.Slice && field.Len() == 0
	return v.isOptional && (field.IsZero() || isEmptyList)
}

// text is a string that isValid accepts.
func text[T ~string](field *T, want string, isValid func(string) bool) value {
	parse := func(s string) (T, bool) { return T(s), isValid(s) }
	return newValue(field, want, parse, func(s T) string { return quote(string(s)) })
}

var clusterIDPattern = regexp.MustCompile(`^[a-z0-9-]{1,63}$`)

// clusterID is the name of a cluster. That of a zone has the same syntax.
func clusterID(field *string) value {
	return text(field, "1 to 63 characters of a-z, 0-9 and -", clusterIDPattern.MatchString)
}

func isPath(s string) bool { return s != "" && utf8.ValidString(s) && !strings.ContainsRune(s, 0) }

// directory is the path of the data directory.
func directory(field *string) value {
	v := text(field, `a directory used only by this node, such as "data/1"`, isPath)
	v.isVerbatim = true
	return v
}

// address is a host and a port, both required.
func address(field *string, example string) value {
	v := text(field, `host:port, such as "`+example+`"`, func(s string) bool {
		host, _, ok := input.SplitAddress(s) // port 0 means any free port
		return ok && host != ""
	})
	v.example = example
	return v
}

// hasPortZero reports whether an address has port 0.
func hasPortZero(address string) bool {
	_, port, err := net.SplitHostPort(address)
	return err == nil && strings.Trim(port, "0") == ""
}

// listenAddress is a port with an optional host; no host means every address of the machine.
func listenAddress(field *string, example string) value {
	return text(field, `host:port or :port, such as "`+example+`"`, func(s string) bool {
		_, port, ok := input.SplitAddress(s)
		return ok && port != 0
	})
}

// number is an integer in a range, both ends included.
func number[T int | uint64](field *T, least, most int64) value {
	want := fmt.Sprintf("a number from %d to %d", least, most)
	if most == replicaid.MemberMax {
		want = fmt.Sprintf("a number from %d to 2^62-1", least)
	}
	parse := func(i int64) (T, bool) { return T(i), i >= least && i <= most }
	return newValue(field, want, parse, func(n T) string { return fmt.Sprint(n) })
}

// duration is a time in Go's syntax.
func duration(field *time.Duration, least, most time.Duration) value {
	want := fmt.Sprintf(`a duration from "%s" to "%s"`, shortDuration(least), shortDuration(most))
	parse := func(s string) (time.Duration, bool) {
		d, err := time.ParseDuration(s)
		return d, err == nil && d >= least && d <= most
	}
	return newValue(field, want, parse, func(d time.Duration) string { return quote(shortDuration(d)) })
}

// durationOrNever is a duration or the word "never", which is stored as a negative one.
func durationOrNever(field *time.Duration, least, most time.Duration) value {
	const never = "never"
	finite := duration(field, least, most)
	set := func(v any) bool {
		if v == never {
			*field = -1
			return true
		}
		return finite.set(v)
	}
	format := func() string {
		if *field < 0 {
			return quote(never)
		}
		return finite.format()
	}
	return value{field: field, set: set, want: finite.want + `, or "never"`, format: format}
}

// paddedDuration is a duration that may be surrounded by white space, which it stores in padding.
func paddedDuration(field *time.Duration, least, most time.Duration, padding *string) value {
	bare := duration(field, least, most)
	set := func(v any) bool {
		s, _ := v.(string)
		trimmed := input.TrimSpace(s)
		*padding = strings.Replace(s, trimmed, "", 1)
		return bare.set(trimmed)
	}
	format := func() string { return quote(shortDuration(*field) + *padding) }
	return value{field: field, set: set, want: bare.want, format: format}
}

// shortDuration drops the zero seconds and minutes that time.Duration prints.
func shortDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// size is a number of bytes with its unit.
func size(field *int64, least, most int64) value {
	want := fmt.Sprintf(`a size from "%s" to "%s" in B, KiB, MiB or GiB`,
		formatSize(least), formatSize(most))
	parse := func(s string) (int64, bool) {
		bytes, err := ParseSize(s)
		return bytes, err == nil && bytes >= least && bytes <= most
	}
	return newValue(field, want, parse, func(bytes int64) string { return quote(formatSize(bytes)) })
}

// boolean is true or false.
func boolean(field *bool) value {
	parse := func(b bool) (bool, bool) { return b, true }
	return newValue(field, "true or false", parse, strconv.FormatBool)
}

// choice is one of a few words. It is always optional.
func choice[T ~string](field *T, words ...T) value {
	var quoted []string
	for _, w := range words {
		quoted = append(quoted, strconv.Quote(string(w)))
	}
	isWord := func(s string) bool { return slices.Contains(words, T(s)) }
	return optional(text(field, oneOf(quoted), isWord))
}

func quote(s string) string { return tomlfile.Format(s) }
