package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/windows"
)

func TestChangeWaitsForDirectoryListing(t *testing.T) {
	for name, change := range map[string]func(string) error{
		"Remove":    OS{}.Remove,
		"RemoveAll": RemoveAll,
		"Rename":    func(dir string) error { return OS{}.Rename(dir, dir+".moved") },
	} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			listing, err := os.Open(dir)
			if err != nil {
				t.Fatal(err)
			}
			defer listing.Close()

			if err := change(dir); !errors.Is(err, windows.ERROR_SHARING_VIOLATION) {
				t.Errorf("%s of a directory that stays open = %v, want a sharing violation", name, err)
			}

			time.AfterFunc(time.Second, func() { _ = listing.Close() })
			if err := change(dir); err != nil {
				t.Errorf("%s of a directory that is open for a second: %v", name, err)
			}
		})
	}
}

func TestOpenFileWaitsForExclusiveHandle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		name := filepath.Join(t.TempDir(), "file")
		handle, err := windows.CreateFile(windows.StringToUTF16Ptr(name), windows.GENERIC_WRITE, 0, nil, windows.CREATE_NEW, 0, 0)
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Second, func() { _ = windows.CloseHandle(handle) })

		f, err := OS{}.OpenFile(name, os.O_RDONLY)
		if err != nil {
			t.Fatal(err)
		}
		_ = f.Close()
	})
}
