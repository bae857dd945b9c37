package adminport

import (
	"errors"
	"strings"

	"github.com/connectraft/connect/internal/applyerror"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/system/errcode"
	"github.com/connectraft/connect/node"
)

// stopOf returns why a group has stopped on this node, nil if it has not. notReady is the result of its Ready.
func stopOf(group *node.Status, notReady error) *admin.Stop {
	if group.Failed == "" || !errors.Is(notReady, node.ErrGroupFailed) { // a group also ends when it is removed
		return nil
	}
	s := &admin.Stop{Group: group.Group, Reason: group.Failed}
	if r, ok := errors.AsType[*applyerror.Reason](notReady); ok {
		s.Cause, s.Command, s.Function, s.Index, s.Place, s.Message = r.Cause, r.Command, r.Function, r.Index, r.Place, r.Message
	} else {
		s.Code = errcode.Of(notReady)
	}
	return s
}

// hideStop leaves the message of a service that has stopped out of the answer of /readyz, where the status needs a login. Probes
// need none, and the message may quote data.
func (a *Port) hideStop(notReady error) error {
	r, ok := errors.AsType[*applyerror.Reason](notReady)
	if !ok || !a.needsLogin() {
		return notReady
	}
	return errors.New(strings.ReplaceAll(notReady.Error(), r.Error(), r.Where()+"; run connect status for the full message"))
}
