package config

import "github.com/connectraft/connect/internal/system/positions"

// child names a key of a table; the root is the empty path.
func child(path, key string) string { return positions.Child(path, key) }

// element names an element of an array.
func element(path string, index int) string { return positions.Element(path, index) }
