//go:build unix

package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// KeepOwner gives what root has written in the named parts of dir to the owner of dir. It does nothing for other users. It
// follows no link in dir, and skips files with several names, because the owner of dir may have put those there. An error says
// what still belongs to root.
func KeepOwner(dir string, parts ...string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	info, err := root.Stat(".")
	if err != nil {
		return err
	}
	if owner, ok := info.Sys().(*syscall.Stat_t); ok && owner.Uid != 0 {
		return eachOwned(root, parts, 0, func(f *os.File) error {
			return errors.Join(f.Chown(int(owner.Uid), int(owner.Gid)), f.Sync())
		})
	}
	if above, err := os.Stat(filepath.Join(dir, "..")); err == nil {
		if user, _ := ownerOf(above); user != 0 {
			return fmt.Errorf("%s is owned by root, but its parent directory is owned by user %d", dir, user)
		}
	}
	return nil
}

// eachOwned calls do for the files and directories of a user in the parts of root, and continues after an error.
func eachOwned(root *os.Root, parts []string, user uint32, do func(*os.File) error) error {
	var first error
	note := func(err error) {
		if first == nil && !errors.Is(err, fs.ErrNotExist) {
			first = err
		}
	}
	for _, part := range parts {
		if info, err := root.Lstat(part); err == nil && info.Mode()&fs.ModeSymlink != 0 {
			note(fmt.Errorf("%s is a symbolic link; the owner of its target was not changed", filepath.Join(root.Name(), part)))
			continue
		}
		note(fs.WalkDir(root.FS(), part, func(name string, entry fs.DirEntry, err error) error {
			switch {
			case err != nil:
				note(err)
			case entry.IsDir() && entry.Name() == "lost+found":
				return fs.SkipDir
			case entry.IsDir() || entry.Type().IsRegular():
				note(ifOwned(root, name, user, do))
			}
			return nil
		}))
	}
	return first
}

// ifOwned checks the open file, because the name may lead elsewhere by now.
func ifOwned(root *os.Root, name string, user uint32, do func(*os.File) error) error {
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	switch s, ok := info.Sys().(*syscall.Stat_t); {
	case !ok || s.Uid != user:
		return nil
	case !info.IsDir() && s.Nlink > 1:
		return fmt.Errorf("%s has multiple hard links; its owner was not changed", f.Name())
	}
	return do(f)
}
