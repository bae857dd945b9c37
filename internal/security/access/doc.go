// Package access authenticates the users of a cluster by password or token, and knows their roles. It reads them from a
// file, and reloads the file when it changes. It knows no protocol: its callers extract the credentials from requests.
//
// A file of users is TOML with a table for each:
//
//	[[user]]
//	name = "web"
//	role = "write"
//	password = "$pbkdf2-sha256$i=600000$..."
//	token = "sha256:..."
//
// A user has a password, a token or both. Either may be "env:NAME" instead: then it is read from the environment
// variable NAME. A majority of the voters can overrule the file: see [Summary] and [Users.SetVotes].
//
// People choose passwords, so their hashes are slow, and guessing must not take the CPU from the service: see
// hashLimiter. After one successful login a password is recognized by a fast keyed hash, whose key only this process
// has. Tokens are random, so their hashes are fast.
package access
