// Package ballot has the types that the tally service shares with its Go clients.
package ballot

// Vote is the command. Add fields only at the end.
type Vote struct{ Name string }
