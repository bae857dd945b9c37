// Package firstbyte assigns the first byte of every command and query that Connect encodes. That byte selects the format of the rest,
// so all values must be distinct. The package that each comment names defines the format.
package firstbyte

// Clients send these values or logs store them, so they never change.
const (
	RESP            = 1 // a RESP command; package wire
	Typed           = 2 // a command of a typed service; package typed
	Tick            = 3 // advances the state machine's time; package typed
	RESPWithSetting = 4 // a RESP command with the settings of its connection; package wire
	Transaction     = 5 // package txn
	KeyVersions     = 6 // the query of WATCH; package txn
)

// A node sends these queries only to its own state machines. The client ports reject them. Those that consist of only the first byte are
// strings.
const (
	KeyLookup   = "\xfb" // package idempotency
	Listing     = 0xfc   // package listing
	PubSubProbe = "\xfd" // package pubsub
	LastChange  = "\xfe" // package blocking
	WatchTicket = 0xff   // package watch
)
