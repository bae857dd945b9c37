//go:build !unix

package access

import "os"

// giveTo does nothing: here a file inherits the permissions of its directory.
func giveTo(*os.File, os.FileInfo) error { return nil }
