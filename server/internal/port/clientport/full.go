package clientport

import (
	"net"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/server/internal/request/auth"
)

// fullWarningPeriod is how often a port that turns clients away logs it.
const fullWarningPeriod = time.Minute

// Full says who holds the connections of a port that takes no more; nil while it has room.
func (p *Port) Full() *admin.PortFull {
	if open, _ := p.Connections(); open < p.Limit {
		return nil
	}
	full, held := &admin.PortFull{Limit: p.Limit}, map[string]int{}
	for _, conn := range p.openConnections() {
		host, _, _ := net.SplitHostPort(conn.RemoteAddr().String()) // "" on a network without hosts
		if held[host]++; held[host] > full.Held {
			full.Host, full.Held = host, held[host]
		}
	}
	return full
}

// reject refuses a connection with the error text of Redis. The socket's buffer is empty, so the write does not
// block; the text may get lost. Only the accepting goroutine calls it.
func (p *Port) reject(conn net.Conn) {
	p.backend.Metrics.TurnedAway.Inc()
	if c := p.backend.TLS.Clients; c == auth.TLSOff || c == auth.TLSOptional {
		_, _ = conn.Write([]byte("-ERR max number of clients reached\r\n"))
	}
	_ = conn.Close()
	if time.Since(p.warnedFull) < fullWarningPeriod {
		return
	}
	if full := p.Full(); full != nil {
		p.warnedFull = time.Now()
		p.backend.Logger.Warn("rejecting new client connections: limits.connections reached",
			"connections", full.Limit, "most_from", full.Host, "held_by_it", full.Held)
	}
}
