package machine

import "time"

// SampleMemory samples the anonymous resident memory of a process until stop is called, which returns the peak in MiB. The kernel's
// own high-water mark includes mapped files.
func SampleMemory(process int) (stop func() float64) {
	result := make(chan float64)
	go func() {
		var peak int64
		for ticks := time.Tick(10 * time.Millisecond); ; {
			peak = max(peak, procField(process, "status", "RssAnon"))
			select {
			case <-ticks:
			case result <- float64(peak) / 1024:
				return
			}
		}
	}()
	return func() float64 { return <-result }
}
