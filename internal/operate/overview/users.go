package overview

import "fmt"

// UsersRejected means that a member failed to reload its users file.
const UsersRejected Situation = "users-rejected"

// usersAdvice reports members that still use an outdated users file. They count as healthy, because they serve requests.
func usersAdvice(rows []Row) (list []Advice) {
	for _, r := range rows {
		if r.usersRejected {
			list = append(list, Advice{Situation: UsersRejected, Member: r.ID, Text: fmt.Sprintf("Member %d failed to reload its users "+
				"file and is using the previous version, so it still accepts tokens and passwords revoked since then. Do not restart it: "+
				"startup would fail. Fix the error shown in its log output; the file is reloaded automatically.", r.ID)})
		}
	}
	return list
}
