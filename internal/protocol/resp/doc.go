// Package resp implements the Redis protocol: it parses commands and RESP2 replies, and writes values in RESP2 and RESP3.
// Package server executes the commands.
//
// The project has its own parser for two reasons: it rejects an oversized command as soon as a header shows the size,
// and then continues with the next command; and it treats inline commands as Redis does.
package resp
