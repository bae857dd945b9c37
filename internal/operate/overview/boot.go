package overview

import (
	"fmt"
	"strings"

	"github.com/connectraft/connect/internal/operate/admin"
)

// CannotStart is the situation of a member that waits at its start for a port, an address or its data directory.
const CannotStart Situation = "cannot-start"

func (r *Row) cannotStart() bool {
	return r.cause == causeStarting && strings.Contains(r.Error, admin.CannotStartYet)
}

func (r *Row) cannotStartAdvice(ask string) *Advice {
	return &Advice{Situation: CannotStart, Text: fmt.Sprintf("Member %d waits for something on its machine, and says what. Unless "+
		"the machine is still booting, correct that there, and keep the data directory. The node then starts by itself; if it has "+
		"given up, start it again. To wait until all serve:", r.ID), Command: waitCommand + ask}
}
