package config

import (
	"fmt"
	"math"
	"net"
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
type value interface {
	// set stores a decoded TOML value, and reports whether it is allowed. The field is unchanged when it is not.
	set(v any) bool
	// want says what is allowed.
	want() string
	// String returns the field as TOML.
	String() string
}

// setIf stores v in field if it is valid, and returns isValid.
func setIf[T any](field *T, v T, isValid bool) bool {
	if isValid {
		*field = v
	}
	return isValid
}

// clusterID is the name of a cluster.
type clusterID struct{ field *string }

var clusterIDPattern = regexp.MustCompile(`^[a-z0-9-]{1,63}$`)

func (c clusterID) set(v any) bool {
	s, ok := v.(string)
	return setIf(c.field, s, ok && clusterIDPattern.MatchString(s))
}

func (c clusterID) want() string   { return "1 to 63 characters of a-z, 0-9 and -" }
func (c clusterID) String() string { return quote(*c.field) }

// path is the name of a directory.
type path struct{ field *string }

func (p path) set(v any) bool {
	s, ok := v.(string)
	return setIf(p.field, s, ok && s != "" && utf8.ValidString(s) && !strings.ContainsRune(s, 0))
}

func (p path) want() string   { return `a directory used only by this node, such as "data/1"` }
func (p path) String() string { return quote(*p.field) }

// optionalFile is the name of an optional file.
type optionalFile struct {
	field *string
	what  string
}

func (f optionalFile) set(v any) bool { return path{f.field}.set(v) }
func (f optionalFile) want() string   { return "the path of " + f.what }
func (f optionalFile) String() string { return quote(*f.field) }

// address is a host and a port, both required.
type address struct {
	field   *string
	example string
}

func (a address) set(v any) bool {
	s, isString := v.(string)
	host, _, ok := input.SplitAddress(s) // port 0 means any free port
	return setIf(a.field, s, isString && ok && host != "")
}

// hasPortZero reports whether an address has port 0.
func hasPortZero(address string) bool {
	_, port, err := net.SplitHostPort(address)
	return err == nil && strings.Trim(port, "0") == ""
}

func (a address) want() string   { return `host:port, such as "` + a.example + `"` }
func (a address) String() string { return quote(*a.field) }

// optionalAddress is the address of an optional listener.
type optionalAddress struct{ address }

// listenAddress is a port with an optional host; no host means every address of the machine.
type listenAddress struct {
	field   *string
	example string
}

func (a listenAddress) set(v any) bool {
	s, isString := v.(string)
	_, port, ok := input.SplitAddress(s)
	return setIf(a.field, s, isString && ok && port != 0)
}

func (a listenAddress) want() string   { return `host:port or :port, such as "` + a.example + `"` }
func (a listenAddress) String() string { return quote(*a.field) }

// number is an integer in a range, both ends included.
type number[T int | int64 | uint64] struct {
	field    *T
	min, max T
}

func (n number[T]) set(v any) bool {
	i, ok := v.(int64)
	return setIf(n.field, T(i), ok && i >= int64(n.min) && i <= int64(n.max))
}

func (n number[T]) want() string {
	if uint64(n.max) == replicaid.MemberMax {
		return fmt.Sprintf("a number from %d to 2^62-1", n.min)
	}
	return fmt.Sprintf("a number from %d to %d", n.min, n.max)
}

func (n number[T]) String() string { return fmt.Sprint(*n.field) }

// duration is a time in Go's syntax.
type duration struct {
	field    *time.Duration
	min, max time.Duration
}

func (d duration) set(v any) bool {
	s, ok := v.(string)
	parsed, err := time.ParseDuration(s)
	return setIf(d.field, parsed, ok && err == nil && parsed >= d.min && parsed <= d.max)
}

func (d duration) want() string {
	return fmt.Sprintf(`a duration from "%s" to "%s"`, shortDuration(d.min), shortDuration(d.max))
}

func (d duration) String() string { return quote(shortDuration(*d.field)) }

// durationOrNever is a duration or the word "never", which is stored as a negative one.
type durationOrNever struct{ duration }

const never = "never"

func (d durationOrNever) set(v any) bool {
	if v == never {
		*d.field = -1
		return true
	}
	return d.duration.set(v)
}

func (d durationOrNever) want() string { return d.duration.want() + ", or " + quote(never) }

func (d durationOrNever) String() string {
	if *d.field < 0 {
		return quote(never)
	}
	return d.duration.String()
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
type size struct {
	field    *int64
	min, max int64
}

// sizeUnits are in the order in which they are tried.
func sizeUnits() []sizeUnit {
	return []sizeUnit{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"B", 1}}
}

type sizeUnit struct {
	name  string
	bytes int64
}

func (z size) set(v any) bool {
	s, ok := v.(string)
	if !ok {
		return false
	}
	bytes, ok := parseSize(s)
	return setIf(z.field, bytes, ok && bytes >= z.min && bytes <= z.max)
}

func parseSize(s string) (int64, bool) {
	for _, unit := range sizeUnits() {
		digits, ok := strings.CutSuffix(s, unit.name)
		if !ok {
			continue
		}
		count, err := strconv.ParseUint(digits, 10, 63)
		if err != nil || int64(count) > math.MaxInt64/unit.bytes {
			return 0, false
		}
		return int64(count) * unit.bytes, true
	}
	return 0, false
}

func (z size) want() string {
	return fmt.Sprintf(`a size from "%s" to "%s" in B, KiB, MiB or GiB`,
		formatSize(z.min), formatSize(z.max))
}

func (z size) String() string { return quote(formatSize(*z.field)) }

// formatSize takes the largest unit that needs no fraction.
func formatSize(bytes int64) string {
	for _, unit := range sizeUnits() {
		if bytes != 0 && bytes%unit.bytes == 0 {
			return fmt.Sprintf("%d%s", bytes/unit.bytes, unit.name)
		}
	}
	return "0B"
}

// boolean is true or false.
type boolean struct{ field *bool }

func (b boolean) set(v any) bool {
	set, ok := v.(bool)
	return setIf(b.field, set, ok)
}

func (b boolean) want() string   { return "true or false" }
func (b boolean) String() string { return strconv.FormatBool(*b.field) }

// choice is one of a few words.
type choice[T ~string] struct {
	field *T
	words []T
}

func (c choice[T]) set(v any) bool {
	s, ok := v.(string)
	return setIf(c.field, T(s), ok && slices.Contains(c.words, T(s)))
}

func (c choice[T]) want() string {
	var quoted []string
	for _, w := range c.words {
		quoted = append(quoted, quote(string(w)))
	}
	return oneOf(quoted)
}

func (c choice[T]) String() string { return quote(string(*c.field)) }

func quote(s string) string { return tomlfile.Format(s) }
