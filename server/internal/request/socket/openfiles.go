package socket

// filesReserved is how many open files are kept from clients, for the log, snapshots, peers and
// operators: a log that cannot open its next file stops the node.
const filesReserved = 512

// ConnectionsFor returns how many of the wanted client connections fit a limit of open files; files = 0 means no limit.
func ConnectionsFor(wanted, files int) int {
	if files == 0 {
		return wanted
	}
	return max(1, min(wanted, files-min(filesReserved, files/2)))
}
