package accidents

import (
	"os"
	"syscall"
	"unsafe"
)

// shutdown stops a file system at once, as its power failing would: EXT4_IOC_SHUTDOWN without a flush of the
// journal. The file system tests of Linux cut the power in the same way.
func shutdown(dir string) error {
	const (
		request    = 0x8004587d // _IOR('X', 125, __u32)
		noLogFlush = 2
	)
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	how := uint32(noLogFlush)
	_, _, errno := syscall.Syscall(syscall.SYS_IOCTL, f.Fd(), request, uintptr(unsafe.Pointer(&how)))
	if errno != 0 {
		return os.NewSyscallError("ioctl", errno)
	}
	return nil
}
