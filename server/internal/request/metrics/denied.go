package metrics

// Denial is the reason for a refusal, as a label.
type Denial string

// The reasons.
const (
	DeniedAnonymous Denial = "unauthenticated" // no credentials
	DeniedWrong     Denial = "wrong_secret"
	DeniedBusy      Denial = "busy" // the password was not checked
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
