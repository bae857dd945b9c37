package access

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/system/input"
	"github.com/connectraft/connect/internal/system/tomlfile"
	"github.com/connectraft/connect/internal/system/vfs"
)

// File is a file of users that is being changed. Comments and other text between the users are preserved.
type File struct {
	path    string
	saved   []byte // the content on disk; nil = there is no file
	text    string
	entries []Entry
}

// ErrNoUser: the file has no user of this name.
var ErrNoUser = errors.New("no such user")

// ErrChanged: somebody else has changed the file since it was read.
var ErrChanged = errors.New("the file was modified concurrently and was not updated; run the command again")

// ErrNotDurable: the file has the new users, and the disk has failed to confirm that.
var ErrNotDurable = errors.New("the file was updated, but the update may not survive a power failure")

// Edit reads a file to change it. A missing file has no users.
func Edit(path string) (*File, error) {
	text, err := read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return &File{path: path, text: "# The users of a cluster. docs/security.md of Connect describes this file.\n"}, nil
	}
	if err != nil {
		return nil, err
	}
	f := &File{path: path, saved: text, text: input.Text(text)}
	if tree, err := tomlfile.Decode(f.text); err == nil && len(tree) == 0 { // nothing but comments
		return f, nil
	}
	f.entries, err = Parse(path, text)
	return f, err
}

// Users returns the users in the order of the file.
func (f *File) Users() []Entry { return f.entries }

// Find returns a user.
func (f *File) Find(name string) (Entry, error) {
	if i := f.index(name); i >= 0 {
		return f.entries[i], nil
	}
	return Entry{}, fmt.Errorf("%s: %w: %s", f.path, ErrNoUser, name)
}

func (f *File) index(name string) int {
	return slices.IndexFunc(f.entries, func(e Entry) bool { return e.Name == name })
}

// Put adds a user, or replaces the one of that name.
func (f *File) Put(e Entry) error {
	text := f.text
	if i := f.index(e.Name); i >= 0 {
		text = f.without(i)
	}
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	text += fmt.Sprintf("\n[[user]]\nname = %s\nrole = %q\n", tomlfile.Format(e.Name), e.Role)
	if len(e.Roles) == 0 {
		e.Roles = nil // as Parse returns it
	} else {
		text += "roles = " + tomlfile.Format(e.Roles) + "\n"
	}
	for _, secret := range []struct{ key, stored string }{{"password", e.Password}, {"token", e.Token}} {
		if secret.stored != "" {
			text += secret.key + " = " + tomlfile.Format(secret.stored) + "\n"
		}
	}
	wanted := slices.DeleteFunc(slices.Clone(f.entries), func(old Entry) bool { return old.Name == e.Name })
	return f.setText(text, append(wanted, e))
}

// Remove removes a user.
func (f *File) Remove(name string) error {
	if _, err := f.Find(name); err != nil {
		return err
	}
	if len(f.entries) == 1 {
		return fmt.Errorf("%s: cannot remove the last user %s: nodes reject an empty users file", f.path, name)
	}
	i := f.index(name)
	return f.setText(f.without(i), slices.Delete(slices.Clone(f.entries), i, i+1))
}

// without returns the text without the lines of the i-th user.
func (f *File) without(i int) string {
	path := tomlfile.Element(userTable, i)
	first, last := 0, 0
	for at, p := range tomlfile.Positions(f.text) {
		if at != path && !strings.HasPrefix(at, path+".") {
			continue
		}
		last = max(last, p.Line+strings.Count(strings.TrimSpace(p.Source), "\n"))
		if first == 0 || p.Line < first {
			first = p.Line
		}
	}
	lines := strings.SplitAfter(f.text, "\n")
	if first > 1 && strings.TrimSpace(lines[first-2]) == "" {
		first-- // the blank line before the user
	}
	return strings.Join(slices.Delete(lines, first-1, last), "")
}

// setText adopts a new text if it parses to the wanted users. That can fail if the file is laid out differently from
// what Put writes.
func (f *File) setText(text string, wanted []Entry) error {
	byHand := fmt.Errorf("%s uses TOML syntax that this command cannot update; edit the file manually", f.path)
	if _, err := tomlfile.Decode(text); err != nil { // Parse would name a line of the new text, which is never saved
		return byHand
	}
	entries, err := Parse(f.path, []byte(text))
	if err != nil {
		return err
	}
	if !reflect.DeepEqual(entries, wanted) {
		return byHand
	}
	f.text, f.entries = text, entries
	return nil
}

// Save replaces the file atomically and durably: a reader sees either the old users or the new ones. A new file is
// readable by its owner only. An existing file keeps its owner and mode, so that the nodes can still read it, if this
// process may set the owner. The error is [ErrChanged] if the file has changed since it was read.
func (f *File) Save() error {
	path := f.path
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	temporary, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*") // with mode 0600
	if err != nil {
		return err
	}
	if before, errBefore := os.Stat(path); errBefore == nil {
		if err = giveTo(temporary, before); err == nil {
			err = temporary.Chmod(before.Mode().Perm())
		} else if errors.Is(err, os.ErrPermission) { // only root can change the owner: keep the owner and mode of a new file
			err = nil
		}
	}
	if err == nil {
		_, err = temporary.WriteString(f.text)
	}
	err = errors.Join(err, temporary.Sync(), temporary.Close())
	if err == nil {
		err = f.checkSaved()
	}
	if err == nil {
		err = vfs.OS{}.Rename(temporary.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(temporary.Name()))
	}
	f.saved = []byte(f.text)
	if err := (vfs.OS{}).SyncName(path); err != nil {
		return fmt.Errorf("%s: %w: %w", f.path, ErrNotDurable, err)
	}
	return nil
}

// checkSaved returns ErrChanged unless the file has what was read or saved last.
func (f *File) checkSaved() error {
	now, err := read(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		now, err = nil, nil
	}
	if err == nil && (!bytes.Equal(now, f.saved) || (now == nil) != (f.saved == nil)) {
		err = fmt.Errorf("%s: %w", f.path, ErrChanged)
	}
	return err
}
