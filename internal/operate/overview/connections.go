package overview

import "fmt"

// ConnectionsFull is a member that refuses new clients.
const ConnectionsFull Situation = "connections-full"

// aboutConnections names the members whose client ports are full. They stay healthy, because they serve the clients that they have.
func aboutConnections(rows []Row) (list []Advice) {
	for _, r := range rows {
		if f := r.portFull; f != nil {
			list = append(list, Advice{Situation: ConnectionsFull, Member: r.ID, Text: fmt.Sprintf("Member %d is rejecting new clients: "+
				"all %d connections are in use, %d of them from %q. Run ss -tnp on that host to find the process, and restart or stop it "+
				"if it leaks connections. If all connections are needed, raise limits.connections and restart the nodes one at a time.",
				r.ID, f.Limit, f.Held, f.Host)})
		}
	}
	return list
}
