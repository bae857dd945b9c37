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
		return &Advice{Situation: LoginNeeded, Text: fmt.Sprintf("Member %d runs, and refuses the token or password: its file of users "+
			"does not have it. Use another one, or correct that file, which needs no login and no restart; a secret from the "+
			"environment needs one. See \"Locked out\" in docs/security.md.", r.ID)}
	case strings.Contains(r.Error, saysOtherCA):
		return &Advice{Situation: CADiffers, Text: fmt.Sprintf("Member %d runs, and does not trust the CA of the certificate that it is "+
			"shown. %s", r.ID, alignCAs)}
	}
	return &Advice{Situation: LoginNeeded, Text: fmt.Sprintf("Member %d runs, and gives its status only after a login: show it a "+
		"token or a certificate that it takes (docs/security.md).", r.ID)}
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
	return &Advice{Situation: MemberDown, Text: fmt.Sprintf("%s, unless it was removed. If it runs, read its log: it opens no port "+
		"until its certificates and its file of users are valid. To wait until all serve:", r.startIt()), Command: waitCommand + ask}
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
		return fmt.Errorf("it is not known whether a leader serves: %d of %d members run and cannot be asked", refusing, all)
	case all > 0 && answering == 0:
		return errors.New("no member answers")
	}
	return nil
}
