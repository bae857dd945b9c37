package applyerror

// marked is a fatal error with the name of its command. It prints as the original does.
type marked struct {
	error
	command string
	place   string
}

func (m *marked) Unwrap() error { return m.error }

// MarkFatal adds the command, and the place where the service has declared err to be fatal.
func MarkFatal(err error, command, place string) error { return &marked{err, command, place} }
