// Package resp is the protocol of Redis: it cuts what clients send into commands, and writes values in version 2 and
// version 3 of the protocol. What the commands do is the business of package server.
//
// Its parser is the project's own because it refuses a command as soon as a header shows that it is too large, and then
// goes on with the next command; and because it treats plain lines as Redis does.
package resp
