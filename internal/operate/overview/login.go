package overview

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// loginAdvice says what to do about a member that refuses to tell its status.
func (r *Row) loginAdvice() *Advice {
	switch {
	case strings.Contains(r.Error, "WRONGPASS"):
		return &Advice{Situation: LoginNeeded, Text: fmt.Sprintf("Member %d is running but rejects the token or password, "+
			"which is not in its users file. Use other credentials, or correct that file. Editing the file requires no login or restart; "+
			"changing a secret in an environment variable requires a restart. See \"Locked out\" in docs/security.md.", r.ID)}
	case strings.Contains(r.Error, saysOtherCA):
		return &Advice{Situation: CADiffers, Text: fmt.Sprintf("Member %d is running but does not trust the CA of the "+
			"client certificate. %s", r.ID, alignCAs)}
	}
	return &Advice{Situation: LoginNeeded, Text: fmt.Sprintf("Member %d is running but requires authentication: provide a valid token or "+
		"certificate (docs/security.md).", r.ID)}
}

// refusesUs reports whether the member runs, and TLS or a login keeps its status from the one who asks.
func (r *Row) refusesUs() bool { return r.cause == causeTLS || r.cause == causeDenied }

// downAdvice is for a silent member while others cannot be asked and no leader is seen; else nil. The cluster may well serve,
// so it speaks of no recovery.
func (r *Row) downAdvice(rows []Row, ask string) *Advice {
	if r.ID == 0 || !r.isSilent() || !slices.ContainsFunc(rows, func(r Row) bool { return r.refusesUs() }) ||
		slices.ContainsFunc(rows, func(r Row) bool { return r.Leader != 0 }) {
		return nil
	}
	return &Advice{Situation: MemberDown, Text: fmt.Sprintf("%s, unless it was removed. If it is running, check its log output: "+
		"a node opens no ports until its certificates and users file are valid. "+
		"To wait until all members are ready:", r.startIt()), Command: waitCommand + ask}
}

// unknownVerdict returns the verdict if no leader is seen and the answers cannot show that there is none, else nil.
func unknownVerdict(rows []Row) error {
	var all, answering, refusing int
	leads := false // a member that refuses is the leader of another one
	for _, r := range rows {
		if !r.member {
			continue
		}
		all++
		if r.refusesUs() {
			refusing++
			leads = leads || r.ID != 0 && slices.ContainsFunc(rows, func(f Row) bool { return f.Leader == r.ID })
		} else if !r.isSilent() {
			answering++
		}
	}
	switch {
	case refusing > 0 && (leads || answering <= all/2):
		return fmt.Errorf("cluster availability is unknown: %d of %d members are running but cannot be queried", refusing, all)
	case all > 0 && answering == 0:
		return errors.New("no member is reachable")
	}
	return nil
}
