package vfs

// QueuedFilesMax is the capacity of a Freer.
const QueuedFilesMax = queuedFilesMax

// Suspend keeps all files in the queue until resume is called.
func (r *Freer) Suspend() (resume func()) {
	r.turn.Lock()
	return r.turn.Unlock
}
