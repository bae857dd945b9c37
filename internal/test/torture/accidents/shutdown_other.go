//go:build !linux

package accidents

import "errors"

func shutdown(string) error { return errors.ErrUnsupported }
