package backup

import (
	"bytes"
	"errors"
)

// CheckedName names the file that distinguishes an idle cluster from a stopped continuous backup. A poll that returns no entries
// replaces this file instead of adding a numbered one. It contains a backup without groups.
const CheckedName = "checked"

// Checked returns the content of the [CheckedName] file. h is the header of the empty response, and last is the highest file
// number in the directory.
func Checked(h Header, last uint64) ([]byte, error) {
	var file bytes.Buffer
	h.Follows = last
	w, err := NewWriter(&file, h)
	if err != nil {
		return nil, err
	}
	err = w.Close()
	return file.Bytes(), err
}

// ReadChecked returns the header of the [CheckedName] file, or nil. Errors are ignored, because without the file the backup
// merely appears older. Call it before listing the directory, or the header may refer to files that are not in the list.
func ReadChecked(store Store, dir string) *Header {
	content, err := ReadControl(store, store.Join(dir, CheckedName))
	if err != nil {
		return nil
	}
	s, err := Verify(bytes.NewReader(content), nil)
	if err != nil {
		return nil
	}
	return &s.Header
}

// Confirms reports whether a result of [ReadChecked] applies to the files up to number last. A copy of a directory may
// lack the newest files.
func (h *Header) Confirms(last uint64, history *History) bool {
	return h != nil && h.Follows <= last && history.Add(h) == nil
}

// ReadHeader reads only the header of a backup file.
func ReadHeader(store Store, name string) (*Header, error) {
	f, err := store.Open(name)
	if err != nil {
		return nil, err
	}
	b, err := NewReader(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	return &b.header, nil
}
