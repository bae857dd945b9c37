package metrics

// Denial says why somebody was refused; metrics have it.
type Denial string

const (
	DeniedAnonymous Denial = "unauthenticated" // nothing was shown
	DeniedWrong     Denial = "wrong_secret"
	DeniedBusy      Denial = "busy" // the password was not looked at
	DeniedRole      Denial = "role"
)

// Names of the ports in metrics and in the log.
const (
	PortClient = "client"
	PortHTTP   = "http"
	PortAdmin  = "admin"
)

// CountDenied counts a request that was refused because of its sender.
func (m *Metrics) CountDenied(port string, why Denial) {
	m.denied.WithLabelValues(port, string(why)).Inc()
}
