package drive

// serviceVersion holds the results of apply.State.ServiceVersion and apply.State.IsNew.
type serviceVersion struct {
	active int
	isNew  bool
}

// ServiceVersion returns the active service version as of the last entry applied, or 0 before the state is loaded. For isNew, see
// apply.State.IsNew. Any goroutine may call it.
func (a *Applier) ServiceVersion() (active int, isNew bool) {
	if v := a.version.Load(); v != nil {
		return v.active, v.isNew
	}
	return 0, false
}

func (a *Applier) publishServiceVersion() {
	before, wasNew := a.ServiceVersion()
	active, isNew := a.state.ServiceVersion(), a.state.IsNew()
	if active == before && isNew == wasNew {
		return
	}
	a.version.Store(&serviceVersion{active, isNew})
	if before != 0 && active > before {
		a.group.Logger.Info("service version activated", "version", active, "index", a.state.Index())
	}
}
