package backup

import (
	"bytes"
	"errors"
)

// CheckedName names the file that records when a directory was last current, and its newest file at that time. It contains a backup
// without groups. Releases up to 0.5 replace it only after a poll that returns no entries.
const CheckedName = "checked"

// Checked returns the content of the [CheckedName] file. h is the header of the latest response, and last is the highest file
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

// ReadChecked returns the header of the [CheckedName] file, or nil if the file is unusable. It fails only if the store is
// unavailable. Call it before listing the directory, or the header may refer to files that are not in the list.
func ReadChecked(store Store, dir string) (*Header, error) {
	content, err := ReadControl(store, store.Join(dir, CheckedName))
	if errors.Is(err, ErrUnavailable) && !IsArchived(err) {
		return nil, err
	}
	s, err := Verify(bytes.NewReader(content), nil)
	if err != nil {
		return nil, nil
	}
	return &s.Header, nil
}

// Confirms reports whether a result of [ReadChecked] applies to the files up to number last. A copy of a directory may
// lack the newest files.
func (h *Header) Confirms(last uint64, history *History) bool {
	return h != nil && h.Follows <= last && history.Add(h) == nil
}

// LacksLogs reports whether files contains the full backup that a result of [ReadChecked] names, but not all log backups after it.
// File names cannot show that: a log backup omits idle groups, and a failed full backup also leaves an unused number.
func (h *Header) LacksLogs(files []File) bool {
	if h == nil {
		return false
	}
	hasBase, logs := false, 0
	for _, f := range files {
		hasBase = hasBase || f.IsFull && f.Number == h.Base
		if !f.IsFull && h.Base < f.Number && f.Number <= h.Follows {
			logs++
		}
	}
	return hasBase && logs < h.Logs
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
