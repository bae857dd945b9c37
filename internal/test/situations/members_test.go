package situations

import "github.com/connectraft/connect/internal/operate/overview"

const waits = "connect status --wait"

func startAll(d *drill) { d.StartAll() }

// kill ends the nodes with some ids.
func kill(ids ...int) func(*drill) {
	return func(d *drill) {
		for _, id := range ids {
			d.Kill(d.Nodes[id-1])
		}
	}
}

func memberRows() []row {
	return []row{
		{situation: overview.MemberDown, secure: true, cause: kill(3), says: "start it on its data directory", byHand: startAll,
			command: waits},
		{situation: overview.NoMajority, cause: kill(2, 3), says: "start the missing ones", byHand: startAll},
		{situation: overview.NoAnswer, cause: kill(1, 2, 3), says: "start the missing ones", byHand: startAll},
	}
}
