package disktest

import "golang.org/x/sys/unix"

// memoryDir returns /dev/shm, unless it is too small for the tests or mounted noexec, as in many containers.
func memoryDir() (dir string, ok bool) {
	const shm, minFreeBytes = "/dev/shm", 2 << 30
	var stat unix.Statfs_t
	if unix.Statfs(shm, &stat) != nil || unix.Access(shm, unix.W_OK) != nil {
		return "", false
	}
	free := stat.Bavail * uint64(stat.Bsize)
	return shm, free >= minFreeBytes && stat.Flags&unix.ST_NOEXEC == 0
}
