package clientport

import (
	"net"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/server/internal/request/auth"
)

// fullWarningPeriod is the minimum interval between warnings about rejected connections.
const fullWarningPeriod = time.Minute

// Full returns nil unless the connection limit is reached. The result identifies the host with the most connections.
func (p *Port) Full() *admin.PortFull {
	if open, _ := p.Connections(); open < p.Limit {
		return nil
	}
	full, byHost := &admin.PortFull{Limit: p.Limit}, map[string]int{}
	for _, conn := range p.openConnections() {
		host, _, _ := net.SplitHostPort(conn.RemoteAddr().String()) // empty if the address has no host
		if byHost[host]++; byHost[host] > full.Held {
			full.Host, full.Held = host, byHost[host]
		}
	}
	return full
}

// reject closes a connection after a best-effort write of the Redis error text. The send buffer is empty, so the write does not
// block. Only the accept loop calls it.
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
