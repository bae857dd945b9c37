package overview

import "fmt"

// ConnectionsFull means that a member has reached the connection limit of its client port or its HTTP port.
const ConnectionsFull Situation = "connections-full"

// connectionsAdvice reports members at their connection limit. They count as healthy, because they still serve existing clients.
func connectionsAdvice(rows []Row) (list []Advice) {
	for _, r := range rows {
		if f := r.status.ClientsRefused; f != nil {
			list = append(list, Advice{Situation: ConnectionsFull, Member: r.ID, Text: fmt.Sprintf("Member %d is rejecting new clients: "+
				"all %d connections are in use, %d of them from %q. Run ss -tnp on that host to find the process, and restart or stop it "+
				"if it leaks connections. If all connections are needed, raise limits.connections and restart the nodes one at a time.",
				r.ID, f.Limit, f.Held, f.Host)})
		}
		if r.status.HTTPFull > 0 {
			list = append(list, Advice{Situation: ConnectionsFull, Member: r.ID, Text: fmt.Sprintf("Member %d has rejected HTTP requests "+
				"in the last two minutes: its HTTP port allows %d connections, and watches may use 90%% of them. Spread the clients over "+
				"more members, or raise limits.connections (and ulimit -n, if that lowers it) and restart the nodes one at a time.",
				r.ID, r.status.HTTPFull)})
		}
	}
	return list
}
