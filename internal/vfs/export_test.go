package vfs

// Suspend keeps all files in the queue until resume is called.
func (r *Freer) Suspend() (resume func()) {
	r.turn.Lock()
	return r.turn.Unlock
}
