package adminport

import (
	"errors"
	"strings"

	"github.com/connectraft/connect/internal/engine/applyerror"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/system/errcode"
	"github.com/connectraft/connect/node"
)

// stopOf describes a group's failure on this node, or returns nil. notReady is the result of Group.Ready.
func stopOf(group *node.Status, notReady error) *admin.Stop {
	if group.Failed == "" || !errors.Is(notReady, node.ErrGroupFailed) { // Failed is also set for a removed group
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

// redactStop removes the service's failure message from a /readyz response if the status requires a login. Probes are
// unauthenticated, and the message may contain user data.
func (a *Port) redactStop(notReady error) error {
	r, ok := errors.AsType[*applyerror.Reason](notReady)
	if !ok || !a.needsLogin() {
		return notReady
	}
	return errors.New(strings.ReplaceAll(notReady.Error(), r.Error(), r.Where()+"; run connect status for the full message"))
}
