package overview

import "fmt"

// ConnectionsFull means that a member has reached its client connection limit.
const ConnectionsFull Situation = "connections-full"

// connectionsAdvice reports members at their connection limit. They count as healthy, because they still serve existing clients.
func connectionsAdvice(rows []Row) (list []Advice) {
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
