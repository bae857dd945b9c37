package access

// Grant is what a client has shown. The zero value is that of a client which has shown nothing. It belongs to one
// goroutine.
type Grant struct {
	in     *table // the users when it was looked at last
	user   *user  // nil = nobody
	secret string // that was shown, as the file has it
}

// Role returns what the client may do now. It loses everything when its user is no longer there, or has another
// password or token.
func (u *Users) Role(g *Grant) Role {
	if g.user == nil {
		return None
	}
	if now := u.now.Load(); now != g.in {
		g.in, g.user = now, now.find(g.user.Name)
		if g.user == nil || g.user.Password != g.secret && g.user.Token != g.secret {
			*g = Grant{}
			return None
		}
	}
	return g.user.Role
}

// User returns the name of the client's user, "" for nobody.
func (g *Grant) User() string {
	if g.user == nil {
		return ""
	}
	return g.user.Name
}
