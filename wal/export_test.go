package wal

// WriteRejoined writes the fence with which earlier releases recorded that a group had resumed
// replication without voting; see CorruptionError.Rejoined.
func (l *Log) WriteRejoined(group, term uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	return l.raiseFence(l.Group(group), rejoinedBit|term)
}
