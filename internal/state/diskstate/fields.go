package diskstate

import (
	"cmp"
	"fmt"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/system/warnings"
)

// rootBytesWarning is the size of the fields outside Maps above which the machine warns.
const rootBytesWarning = 1 << 20

// encodeFields encodes the fields outside Maps, and starts or ends the warning about their size.
func (m *Machine) encodeFields() ([][]byte, error) {
	segments, largest, err := m.outline.Segments()
	if err = cmp.Or(err, m.inner.CheckReadable()); err != nil {
		return nil, fmt.Errorf("%w: %w", contract.ErrCannotSave, err)
	}

	size := 0
	for _, segment := range segments {
		size += len(segment)
	}
	if size <= rootBytesWarning {
		m.largeField.Store("")
		return segments, nil
	}

	m.largeField.Store(largest)
	if !m.hasWarned {
		m.hasWarned = true
		m.options.Logger.Warn("state warning", "warning", m.LargeFieldWarning().Text, "bytes", size)
	}
	return segments, nil
}

// LargeFieldWarning returns a warning if the fields outside Maps were large at the last commit. Any
// goroutine may call it.
func (m *Machine) LargeFieldWarning() warnings.Warning {
	field, _ := m.largeField.Load().(string)
	if field == "" {
		return warnings.Warning{}
	}
	return warnings.LargeField.New("disk storage does not help " + field + ": fields outside Maps stay in memory " +
		"and are rewritten at every commit, and they exceed 1 MiB. Store this data in a statemachine.Map that is " +
		"not reached through a pointer or a slice. Replacing a Go map with a statemachine.Map keeps the data")
}
