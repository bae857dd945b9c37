package backupcmd

import (
	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/operate/backup"
)

const (
	allowGapsUsage = "accept missing files in a directory, although any group may then lack writes"
	gapAdvice      = "use restore --until for an earlier state, or restore --allow-gaps to accept that writes may be missing"
	gapWarning     = "the directory may be INCOMPLETE: its numbering has a gap, so a log file is missing unless a full backup failed there\n"
)

// listChain returns the results of [backup.Chain] and, for a directory, of [backup.ReadChecked].
func listChain(store backup.Store, path string, allowsGaps bool) (files []string, checked *backup.Header, err error) {
	checked, checkedErr := backup.ReadChecked(store, path)
	files, err = backup.Chain(store, path)
	if err != nil || files[0] == path {
		return files, nil, err
	}
	// A local directory that lacks the newest files may have been copied while they were added. It remains usable, with a warning.
	_, isLocal := store.(backup.Local)
	mayBeLiveCopy := isLocal && checked != nil && checked.Follows > fileNumber(files[len(files)-1])
	if lacksFiles(files, checked) && !mayBeLiveCopy && !allowsGaps {
		return nil, nil, cli.Failf("%s is INCOMPLETE: some of its files up to number %d are missing; %s", path, checked.Follows, gapAdvice)
	}
	return files, checked, checkedErr
}

// lacksFiles reports whether a chain lacks files that existed when checked was written.
func lacksFiles(chain []string, checked *backup.Header) bool {
	if checked == nil {
		return false
	}
	files := numbered(chain)
	return checked.Base > files[0].Number || checked.Follows > files[len(files)-1].Number || checked.LacksLogs(files)
}

func numbered(chain []string) []backup.File {
	files := make([]backup.File, len(chain))
	for i, path := range chain {
		files[i] = backup.File{Path: path, Number: fileNumber(path), IsFull: i == 0}
	}
	return files
}

// checkPrevious looks for a gap before the log backup chain[i], which has the header h. checked may be nil.
func (v *Verified) checkPrevious(chain []backup.File, i int, h, checked *backup.Header, allowsGaps bool) error {
	base, log := chain[0].Number, chain[i]
	if h.Previous == 0 && log.Number > chain[i-1].Number+1 {
		isCounted := checked != nil && checked.Base == base && log.Number <= checked.Follows && !checked.LacksLogs(chain)
		v.mayLackLogs = v.mayLackLogs || !isCounted
	}
	if !h.LacksPrevious(chain, base) {
		return nil
	}
	if !allowsGaps {
		return gapError(log.Path, h)
	}
	v.gapAt = v.AsOf()
	return nil
}

func gapError(log string, h *backup.Header) error {
	return cli.Failf("the backup is INCOMPLETE: %s continues file number %d, which is missing; %s", log, h.Previous, gapAdvice)
}
