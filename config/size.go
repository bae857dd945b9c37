package config

import "fmt"

// ParseSize reads a size in the file's syntax, such as "64MiB".
func ParseSize(s string) (int64, error) {
	bytes, ok := parseSize(s)
	if !ok {
		return 0, fmt.Errorf("%q: want a size in B, KiB, MiB or GiB, such as 64MiB", s)
	}
	return bytes, nil
}
