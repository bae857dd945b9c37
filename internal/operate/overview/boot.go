package overview

import (
	"fmt"

	"github.com/connectraft/connect/internal/system/errcode"
)

// CannotStart means that a starting member is waiting for a port, an address or its data directory.
const CannotStart Situation = "cannot-start"

func (r *Row) cannotStart() bool {
	return r.cause == causeStarting && r.code == errcode.StartupBlocked
}

func (r *Row) cannotStartAdvice(adminArg string) *Advice {
	return &Advice{Situation: CannotStart, Text: fmt.Sprintf("Member %d cannot start until a local resource is available; "+
		"its status shows which. Unless the machine is still booting, fix the problem and keep the data directory. Startup then continues "+
		"automatically; if the node has exited, restart it. To wait until all members are ready:", r.ID), Command: waitCommand + adminArg}
}
