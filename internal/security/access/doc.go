// Package access knows who the users of a cluster are, by which password or token they are recognized, and how much
// each of them may do. It reads them from a file, and again when the file changes. How a client shows its password
// is the business of whoever asks: this package knows no protocol.
//
// A file of users is TOML with a table for each:
//
//	[[user]]
//	name = "web"
//	role = "write"
//	password = "$pbkdf2-sha256$i=600000$..."
//	token = "sha256:..."
//
// A user has a password, a token or both. Either may be "env:NAME" instead: then the environment of the process has it.
//
// People choose passwords, so their hashes are slow, and a stranger who tries some must not take the processor from
// the service: see turns. A password that was right once is recognized by a fast hash from then on, which only this
// process can calculate. Tokens are random, so their hashes are fast.
package access
