package access

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func TestEdit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users.toml")
	save := func(change func(f *File) error) {
		t.Helper()
		f, err := Edit(path)
		if err == nil {
			err = change(f)
		}
		if err == nil {
			err = f.Save()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	put := func(e Entry) func(*File) error { return func(f *File) error { return f.Put(e) } }
	token := HashToken("x")
	save(put(Entry{"a", Read, hash, "", nil}))
	save(put(Entry{"b", Write, "", token, nil}))
	save(put(Entry{"c", Admin, "env:C", "", nil}))
	save(put(Entry{"a", Admin, hash, "", nil}))
	save(func(f *File) error { return f.Remove("b") })
	want := "# The users of a cluster. docs/security.md of Connect describes this file.\n" +
		"\n[[user]]\nname = \"c\"\nrole = \"admin\"\npassword = \"env:C\"\n" +
		"\n[[user]]\nname = \"a\"\nrole = \"admin\"\npassword = \"" + hash + "\"\n"
	if got, err := os.ReadFile(path); string(got) != want || err != nil {
		t.Errorf("got\n%s\nand %v, want\n%s", got, err, want)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("file mode = %v, %v; want 0600", info.Mode(), err)
	}

	f, err := Edit(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Remove("b"); !errors.Is(err, ErrNoUser) {
		t.Errorf("Remove of an unknown user = %v, want ErrNoUser", err)
	}
	if err := errors.Join(f.Remove("a"), f.Remove("c")); err == nil {
		t.Error("removing the last user succeeded, want an error")
	}
}

// A command may wait long for a password. It must not overwrite what other commands have saved in the meantime.
func TestEditDetectsConcurrentChange(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users.toml")
	for _, first := range []string{"a", "b"} { // the file already exists in the second iteration
		slow, err := Edit(path)
		if err != nil {
			t.Fatal(err)
		}
		quick, err := Edit(path)
		if err = errors.Join(err, quick.Put(Entry{first, Read, hash, "", nil}), quick.Save(), quick.Put(Entry{"c", Read, hash, "", nil}),
			quick.Save()); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(slow.Put(Entry{"z", Read, hash, "", nil}), slow.Save()); !errors.Is(err, ErrChanged) {
			t.Errorf("Save = %v, want ErrChanged", err)
		}
		if now, err := Edit(path); err != nil || now.index(first) < 0 || now.index("z") >= 0 {
			t.Errorf("users = %+v, %v; want only those of the successful saves", now.Users(), err)
		}
	}
}

// Manually edited files may contain comments and alternative TOML syntax.
func TestEditPreservesFormatting(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users.toml")
	before := "# web\n[[user]] # x\nrole = 'read'\n# y\n\"name\" = \"web\"\ntoken = \"env:T\"\n"
	after := "# ops\n[[user]]\nname = \"ops\"\nrole = \"admin\"\ntoken = \"env:O\""
	if err := os.WriteFile(path, []byte(before+after), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := Edit(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Remove("web"); err != nil || f.text != "# web\n"+after {
		t.Errorf("Remove = %v, with text:\n%s", err, f.text)
	}
	if err := f.Put(Entry{"new", Read, "env:N", "", nil}); err != nil {
		t.Error(err)
	}
	list := `user = [{name = "a", role = "read", token = "env:T"}, {name = "b", role = "read", token = "env:U"}]`
	if err := os.WriteFile(path, []byte(list), 0o600); err != nil {
		t.Fatal(err)
	}
	if f, err = Edit(path); err != nil {
		t.Fatal(err)
	}
	if err := f.Remove("a"); err == nil {
		t.Errorf("Remove from an inline array succeeded, want an error:\n%s", f.text)
	}
	if err := f.Put(Entry{"new", Read, "env:N", "", nil}); err == nil || !strings.Contains(err.Error(), "edit the file manually") {
		t.Errorf("Put into an inline array = %v, want advice to edit manually", err)
	}
}

// TestEditFileWithOnlyComments adds a user to a file that has only comments.
func TestEditFileWithOnlyComments(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users.toml")
	if err := os.WriteFile(path, []byte("# no users yet\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := Edit(path)
	if err == nil {
		err = f.Put(Entry{"new", Read, "env:N", "", nil})
	}
	if err != nil {
		t.Error(err)
	}
}

// For any valid file, Put either adds the user or leaves the file unchanged.
func FuzzEdit(f *testing.F) {
	f.Add("# web\n[[user]] # x\nrole = 'read'\n\"name\" = \"web\"\ntoken = \"env:T\"\n")
	f.Add("user = [{name = \"a\", role = \"read\", token = \"env:T\"}]")
	f.Add("[[user]]\nname = \"new\"\nrole = \"\"\"read\"\"\"\npassword = \"" + hash + "\"\n[user.x]\n")
	f.Fuzz(func(t *testing.T, text string) {
		entries, err := Parse("u", []byte(text))
		if err != nil {
			return
		}
		file := &File{path: "u", text: text, entries: entries}
		wanted := Entry{"new", Admin, hash, "", nil}
		if err := file.Put(wanted); err != nil {
			if file.text != text {
				t.Errorf("Put failed with %v, but changed the text to\n%s", err, file.text)
			}
			return
		}
		if e, err := file.Find("new"); err != nil || !reflect.DeepEqual(e, wanted) || len(file.entries) < len(entries) {
			t.Errorf("Find = %v, %v; want the new user and no lost entries in\n%s", e, err, file.text)
		}
	})
}
