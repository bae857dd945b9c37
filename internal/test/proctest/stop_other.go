//go:build !linux

package proctest

import "syscall"

func (*Node) signaled(syscall.Signal) error { return nil }
