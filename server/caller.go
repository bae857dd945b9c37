package server

// Caller says who has sent a command.
type Caller struct {
	// User is the user that has logged in. It is empty in a cluster without users, and for calls of the server's own process.
	User string
	// Name is what a Redis client has set with CLIENT SETNAME. Any client can give itself any name.
	Name string
	// Connection identifies the connection of a Redis client, among all nodes and for ever. It is empty for other clients.
	Connection string
}

// WithCaller has the command carry who has sent it; see [Command.Caller].
//
// It implies [CommandSpec.RequiresUpgrade]. Do not add it to a command that an earlier release of the service had, or take it from one: the log
// would be read differently. Declare a new command, with [CommandSpec.Extends] if it should keep the name.
func (s CommandSpec) WithCaller() CommandSpec {
	s.spec.HasCaller = true
	return s.RequiresUpgrade()
}

// Caller returns who has sent the command, if that is declared with [CommandSpec.WithCaller] or [OnDisconnect].
func (c Command) Caller() Caller {
	caller, _ := c.words.SplitText()
	return Caller(caller)
}

// OnDisconnect declares a write without arguments that the node makes when the connection of a Redis client has ended. It goes to each group and
// database to which the connection has sent a write declared with [CommandSpec.WithCaller], and has the same [Caller.Connection]. Clients
// cannot call it. A service has at most one.
//
// The node tries for limits.request_timeout, and Apply may get the command twice. It does not come if the node dies or stays cut off,
// and a write that ended with UNKNOWN may be applied after it. So use it to give back early what also has a lease.
func OnDisconnect(name string) CommandSpec {
	s := Write(name, 1).WithCaller().Frees()
	s.spec.IsAtEnd = true
	return s
}
