package config

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// sizeUnits are in the order in which they are tried.
var sizeUnits = []struct {
	name  string
	bytes int64
}{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"B", 1}}

// ParseSize reads a size in the file's syntax, such as "64MiB".
func ParseSize(s string) (int64, error) {
	for _, unit := range sizeUnits {
		digits, hasUnit := strings.CutSuffix(s, unit.name)
		count, err := strconv.ParseUint(digits, 10, 63)
		if hasUnit && err == nil && int64(count) <= math.MaxInt64/unit.bytes {
			return int64(count) * unit.bytes, nil
		}
	}
	return 0, fmt.Errorf("%q: want a size in B, KiB, MiB or GiB, such as 64MiB", s)
}

// formatSize takes the largest unit that needs no fraction.
func formatSize(bytes int64) string {
	for _, unit := range sizeUnits {
		if bytes != 0 && bytes%unit.bytes == 0 {
			return fmt.Sprintf("%d%s", bytes/unit.bytes, unit.name)
		}
	}
	return "0B"
}
