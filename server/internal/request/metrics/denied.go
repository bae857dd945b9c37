package metrics

// Denial is the metric label for the reason that access was denied.
type Denial string

// Reasons for denying access.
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

// CountDenied counts a request that failed authentication or authorization.
func (m *Metrics) CountDenied(port string, reason Denial) {
	m.denied.WithLabelValues(port, string(reason)).Inc()
}
