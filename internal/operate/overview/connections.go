package overview

import "fmt"

// ConnectionsFull is a member that refuses new clients.
const ConnectionsFull Situation = "connections-full"

// aboutConnections names the members whose client ports are full. They stay healthy, because they serve the clients that they have.
func aboutConnections(rows []Row) (list []Advice) {
	for _, r := range rows {
		if f := r.portFull; f != nil {
			list = append(list, Advice{Situation: ConnectionsFull, Member: r.ID, Text: fmt.Sprintf("Member %d refuses new clients: all "+
				"its %d connections are in use, %d of them from %q. On that machine, ss -tnp shows which program holds them. Restart or "+
				"stop it if it does not close them. If all are needed, raise limits.connections and restart the nodes one by one.",
				r.ID, f.Limit, f.Held, f.Host)})
		}
	}
	return list
}
