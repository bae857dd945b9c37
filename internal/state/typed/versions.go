package typed

import "github.com/connectraft/connect/internal/engine/contract"

// VersionsOf returns the versions that a service declares. Without a declaration, it supports only version 1.
func VersionsOf(declarations []*Declaration) contract.Versions {
	v := contract.Versions{Oldest: 1, Newest: 1}
	for _, d := range declarations {
		v.Oldest = max(v.Oldest, d.OldestVersion)
		v.Newest = max(v.Newest, d.OldestVersion, d.UpgradesTo)
		if d.Rule != "" {
			v.Newest = max(v.Newest, d.Since, d.Until)
		}
	}
	return v
}

// NewestVersionOf returns the newest version that a machine declares, or 1 if it is not a [Declarer].
func NewestVersionOf[M any](machine M) int {
	var declarations []*Declaration
	if m := As[Declarer](machine); m != nil {
		_, declarations = m.Declared()
	}
	return VersionsOf(declarations).Newest
}

// SetFormat passes a format level to machine, if it or a machine that it wraps is Leveled.
func SetFormat[M any](machine M, level int) {
	if m := As[contract.Leveled](machine); m != nil {
		m.SetFormat(level)
	}
}
