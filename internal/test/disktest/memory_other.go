//go:build !linux

package disktest

func memoryDir() (dir string, ok bool) { return "", false }
