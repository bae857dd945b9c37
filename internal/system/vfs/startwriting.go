package vfs

// StartWriting asks the kernel to start sending the unwritten bytes of a file to the disk, and returns at once. When
// they have reached the disk, the next sync of any file on it usually makes them durable too. Only a sync of the file
// itself guarantees that. On some systems StartWriting does nothing.
func StartWriting(f File) {
	if o, ok := f.(*osFile); ok {
		startWriting(o.f)
	}
}
