package machine

import "time"

// SampleMemory samples the anonymous resident memory of a process until stop is called, which returns the peak in MiB. The kernel's
// own high-water mark includes mapped files.
func SampleMemory(process int) (stop func() float64) {
	return samplePeak(10*time.Millisecond, func() int64 { return procField(process, "status", "RssAnon") << 10 })
}

// samplePeak samples a number of bytes until stop is called, which returns the peak in MiB.
func samplePeak(interval time.Duration, bytes func() int64) (stop func() float64) {
	result := make(chan float64)
	go func() {
		var peak int64
		for ticks := time.Tick(interval); ; {
			peak = max(peak, bytes())
			select {
			case <-ticks:
			case result <- float64(peak) / (1 << 20):
				return
			}
		}
	}()
	return func() float64 { return <-result }
}
