package sim

// outvotedHost is the only host that faultOutvote affects, because a quorum is never outvoted.
const outvotedHost = 1

// setOutvoted sets the verdict that package divergence would reach for each replica on outvotedHost.
func (w *world) setOutvoted(is bool) {
	if p := w.host(outvotedHost).proc; p != nil {
		for _, g := range p.groups {
			if g != nil {
				g.drive.SetOutvoted(is)
			}
		}
	}
}

func (w *world) isOutvoted(host, group uint64) bool {
	p := w.host(host).proc
	return p != nil && p.group(group) != nil && p.group(group).drive.IsOutvoted()
}
