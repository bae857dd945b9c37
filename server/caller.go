package server

// Caller identifies the sender of a command.
type Caller struct {
	// User is the user that has logged in. It is empty in a cluster without users, and for calls of the server's own process.
	User string
	// Name is what a Redis client has set with CLIENT SETNAME. Any client can give itself any name.
	Name string
	// Connection identifies the connection of a Redis client, and is unique across nodes and restarts. It is empty for other clients.
	Connection string
}

// WithCaller stores the sender's identity with the command; see [Command.Caller].
//
// It implies [CommandSpec.RequiresUpgrade]. Do not add it to a command that an earlier release of the service had, or
// remove it from one: the log would be read differently. Declare a new command, with [CommandSpec.Extends] if it should
// keep the name.
func (s CommandSpec) WithCaller() CommandSpec {
	s.spec.HasCaller = true
	return s.RequiresUpgrade()
}

// Caller returns the sender of the command, if the command is declared with [CommandSpec.WithCaller] or [OnDisconnect].
func (c Command) Caller() Caller {
	caller, _ := c.words.SplitText()
	return Caller(caller)
}

// OnDisconnect declares a write without arguments that the node proposes when a Redis client disconnects. It goes to
// each group and database to which the connection has sent a write declared with [CommandSpec.WithCaller], and has the
// same [Caller.Connection]. Clients cannot call it. A service has at most one.
//
// Delivery is best effort. The node retries for limits.request_timeout, so Apply may get the command twice. It is lost
// if the node crashes or stays partitioned, and a write that failed with UNKNOWN may be applied after it. Use it only
// for the early release of resources that also have a lease.
func OnDisconnect(name string) CommandSpec {
	s := Write(name, 1).WithCaller().Frees()
	s.spec.IsAtEnd = true
	return s
}
