package main

// checkpoint is a state to which a script can be rolled back. Making one takes constant time; the first writes after it copy the nodes
// of the trees that they change.
type checkpoint struct {
	databases []database // up to the highest
	made      uint64
}

func (s *store) checkpoint() *checkpoint {
	c := &checkpoint{make([]database, s.highest+1), s.made}
	for i := range c.databases {
		d := &s.databases[i]
		if c.databases[i] = d.frozen(); d.expires.byTime != nil {
			c.databases[i].expires.byTime = d.expires.byTime.Copy()
		}
	}
	s.freezes++
	return c
}

func (s *store) rollBack(c *checkpoint) {
	for i := range s.highest + 1 {
		if i < len(c.databases) {
			s.databases[i] = c.databases[i]
		} else { // it was new, but for the period of its removals, which all databases share
			s.databases[i] = database{removed: removals{period: s.databases[0].removed.period}}
		}
	}
	s.made = c.made
}
