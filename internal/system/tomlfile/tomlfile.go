// Package tomlfile reads and decodes the cluster file and the users file, and finds the line of each key for error messages.
package tomlfile

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/BurntSushi/toml"
)

const maxBytes = 1 << 20

// Read reads a file of at most 1 MiB. It does not trust the file's size, because a device has none.
func Read(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	data, err := io.ReadAll(io.LimitReader(file, maxBytes+1))
	if err == nil && len(data) > maxBytes {
		err = errors.New("file is too large")
	}
	return data, err
}

// Decode parses TOML into generic values. It converts a panic in the library to an error.
func Decode(text string) (tree map[string]any, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v", p)
		}
	}()
	_, err = toml.Decode(text, &tree)
	return tree, err
}

// Tables converts a decoded array of tables, which the file may contain as [[name]] headers or inline.
func Tables(v any) (tables []map[string]any, ok bool) {
	tables, ok = v.([]map[string]any)
	if list, isList := v.([]any); isList {
		ok = true
		for _, item := range list {
			table, isTable := item.(map[string]any)
			tables, ok = append(tables, table), ok && isTable
		}
	}
	return tables, ok
}
