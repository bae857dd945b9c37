//go:build !unix

package accidents

import (
	"errors"
	"os/exec"
)

func pauseProcess(*exec.Cmd) error  { return errors.ErrUnsupported }
func resumeProcess(*exec.Cmd) error { return errors.ErrUnsupported }
func shield(*exec.Cmd)              {}
