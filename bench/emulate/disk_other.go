//go:build !linux

package emulate

import (
	"errors"
	"time"
)

func (m *Machines) interceptFsyncs() error { return errors.New("delaying fsyncs requires Linux") }

func sleepUntil(due time.Time) { time.Sleep(time.Until(due)) }
