package proctest

import (
	"os"
	"syscall"
)

// WriteScript writes an executable bash script. No process is started while the file is open: the child of a parallel test
// would inherit the descriptor until its exec, and running the script meanwhile fails with "text file busy".
func WriteScript(path, commands string) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return os.WriteFile(path, []byte("#!/usr/bin/env bash\n"+commands), 0o755)
}
