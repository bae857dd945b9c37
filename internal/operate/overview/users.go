package overview

import "fmt"

// UsersRejected is a member that cannot use its file of users.
const UsersRejected Situation = "users-rejected"

// aboutUsers names the members that still have the users of an earlier file. They stay healthy, because they serve.
func aboutUsers(rows []Row) (list []Advice) {
	for _, r := range rows {
		if r.usersRejected {
			list = append(list, Advice{Situation: UsersRejected, Member: r.ID, Text: fmt.Sprintf("Member %d failed to reload its users "+
				"file and is using the previous version, so it still accepts tokens and passwords revoked since then. Do not restart it: "+
				"startup would fail. Fix the error shown in its log output; the file is reloaded automatically.", r.ID)})
		}
	}
	return list
}
