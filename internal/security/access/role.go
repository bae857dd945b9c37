package access

// Role is how much a user may do. Each includes those before it.
type Role uint8

const (
	None  Role = iota // nothing: the client is not authenticated
	Read              // see the state of the service and of the cluster
	Write             // change the state of the service
	Admin             // change the cluster
)

var roleNames = [...]string{"none", "read", "write", "admin"}

func (r Role) String() string { return roleNames[r] }

// ParseRole returns the role of a name that a user can have.
func ParseRole(name string) (Role, bool) {
	for r := Read; r <= Admin; r++ {
		if name == r.String() {
			return r, true
		}
	}
	return None, false
}
