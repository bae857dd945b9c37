package vfs

import (
	"errors"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/windows"
)

func isNoSpace(err error) bool {
	return errors.Is(err, windows.ERROR_DISK_FULL) || errors.Is(err, windows.ERROR_HANDLE_DISK_FULL)
}

func isNoHandles(err error) bool { return errors.Is(err, windows.ERROR_TOO_MANY_OPEN_FILES) }

// retryInUse repeats a file operation for about two seconds while another handle prevents it, such as that of a directory listing.
// Windows denies access, instead of reporting a sharing violation, if the open file is the target or is inside a renamed directory.
func retryInUse(operation func() error) error {
	const retries, interval = 200, 10 * time.Millisecond
	for i := 0; ; i++ {
		err := operation()
		isInUse := errors.Is(err, windows.ERROR_SHARING_VIOLATION) || errors.Is(err, windows.ERROR_ACCESS_DENIED)
		if !isInUse || i == retries {
			return err
		}
		time.Sleep(interval)
	}
}

// rename asks for write-through, because a directory cannot be flushed here afterwards.
func rename(oldName, newName string) error {
	from, err := windows.UTF16PtrFromString(oldName)
	if err != nil {
		return &os.LinkError{Op: "rename", Old: oldName, New: newName, Err: err}
	}
	to, err := windows.UTF16PtrFromString(newName)
	if err != nil {
		return &os.LinkError{Op: "rename", Old: oldName, New: newName, Err: err}
	}
	const flags = windows.MOVEFILE_REPLACE_EXISTING | windows.MOVEFILE_WRITE_THROUGH
	if err := retryInUse(func() error { return windows.MoveFileEx(from, to, flags) }); err != nil {
		return &os.LinkError{Op: "rename", Old: oldName, New: newName, Err: err}
	}
	return nil
}

func lockFile(f *os.File) error {
	const flags = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	err := windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, 1, 0, new(windows.Overlapped))
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return ErrLocked
	}
	return err
}

// lockDir does nothing: Windows does not delete a lock file that is open.
func lockDir(string) (*os.File, error) { return nil, nil }

// ownerOf finds no owner: Windows has no numbers for its users.
func ownerOf(os.FileInfo) (user int, ok bool) { return 0, false }

// Unlock does nothing: no other process inherits the handle.
func Unlock(*os.File) error { return nil }

// syncDir only checks that the directory is there. Windows has no call that flushes the names in a
// directory; NTFS logs them in order, and FlushFileBuffers on a file forces the log up to its name.
func syncDir(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return &fs.PathError{Op: "sync", Path: dir, Err: errors.New("not a directory")}
	}
	return nil
}

func preallocate(f *os.File, size int64) error { return preallocateByWriting(f, size) }
