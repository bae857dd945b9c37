package overview

import "fmt"

// UsersRejected is a member that cannot use its file of users.
const UsersRejected Situation = "users-rejected"

// aboutUsers names the members that still have the users of an earlier file. They stay healthy, because they serve.
func aboutUsers(rows []Row) (list []Advice) {
	for _, r := range rows {
		if r.usersRejected {
			list = append(list, Advice{Situation: UsersRejected, Member: r.ID, Text: fmt.Sprintf("Member %d cannot use its file of "+
				"users, and keeps the users that it had: a token or password that was revoked since still works there. Do not restart "+
				"it, because it would not start. Correct the file; its log says what is wrong, and it reads the file again by itself.", r.ID)})
		}
	}
	return list
}
