package vfs

// SkipFlush turns off the fsyncs of this process. Its files then survive a kill, but not a power failure. Only this repository's tests
// set it, through disktest.PreferMemory, before they open a file. No flag, setting or environment variable may set it.
var SkipFlush bool

// Flush calls fsync, unless [SkipFlush] is set.
func Flush(fsync func() error) error {
	if SkipFlush {
		return nil
	}
	return fsync()
}
