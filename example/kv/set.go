package main

import (
	"errors"

	"github.com/tidwall/btree"
)

// memberSet is a Redis set, in lexicographic order.
type memberSet struct {
	collectionMeta
	members btree.Set[string]
}

func (*memberSet) kind() kind        { return setKind }
func (s *memberSet) size() int       { return s.members.Len() }
func (*memberSet) empty() collection { return new(memberSet) }

func (s *memberSet) copy() collection { return &memberSet{s.collectionMeta, *s.members.Copy()} }

// add reports whether the member is new.
func (s *memberSet) add(member string) bool {
	if s.members.Contains(member) {
		return false
	}
	s.members.Insert(member)
	s.changes++
	return true
}

func (s *memberSet) remove(member string) bool {
	if !s.members.Contains(member) {
		return false
	}
	s.members.Delete(member)
	s.countRemoval()
	return true
}

func (s *memberSet) write(out *writer) {
	out.uvarint(uint64(s.size()))
	s.members.Scan(func(member string) bool {
		out.text(member)
		return out.err == nil
	})
}

func (s *memberSet) read(in *reader) {
	for count := in.uvarint(); count > 0 && in.err == nil; count-- {
		s.members.Insert(in.text())
	}
}

var errNotPositive = errors.New("value is out of range, must be positive")

var setCommands = []command{
	write("sadd key member...", addMembers),
	write("srem key member...", removeMembers[*memberSet]),
	write("smove source destination member", moveMember),
	write("spop key [count]", popMembers),
	read("sismember key member", onKey(isMember)),
	read("smismember key member...", onKey(areMembers)),
	read("smembers key", onKey(allMembers)),
	read("scard key", onKey(sizeOf[*memberSet])),
	read("srandmember key [count]", randomMembers),
	read("sscan key cursor [MATCH pattern] [COUNT count]", scanMembers),
}

func addMembers(r *request) (any, error) {
	s, err := findForWrite[*memberSet](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	added := 0
	for i := 1; i < r.Len(); i++ {
		added += boolToInt(s.add(r.Arg(i)))
	}
	r.save(r.Arg(0), s)
	return added, nil
}

func moveMember(r *request) (any, error) {
	from, err := findForWrite[*memberSet](r, r.Arg(0))
	if err != nil || from.size() == 0 { // Redis does not check the destination if the source is missing
		return 0, err
	}
	to, err := findForWrite[*memberSet](r, r.Arg(1))
	if err != nil {
		return nil, err
	}
	member := r.Arg(2)
	if from == to || !from.members.Contains(member) {
		return boolToInt(from.members.Contains(member)), nil
	}
	from.remove(member)
	to.add(member)
	r.save(r.Arg(0), from)
	r.save(r.Arg(1), to)
	return 1, nil
}

func popMembers(r *request) (any, error) {
	count, err := r.optionalCount()
	if err != nil {
		return nil, err
	}
	s, err := findForWrite[*memberSet](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	var popped arrayBuilder
	for _, i := range r.sample(s.size(), min(count, poppedItemsMax+1)) {
		member, _ := s.members.GetAt(i)
		popped.add(member)
	}
	if err := popped.checkPopped(); err != nil {
		return nil, err
	}
	for _, member := range popped.items {
		s.remove(member.(string))
	}
	r.save(r.Arg(0), s)
	if r.Len() == 2 {
		return popped.asSet()
	}
	if len(popped.items) == 0 {
		return nil, nil
	}
	return popped.items[0], nil
}

func isMember(r *request, s *memberSet) (any, error) {
	return boolToInt(s.members.Contains(r.Arg(1))), nil
}

func areMembers(r *request, s *memberSet) (any, error) {
	are := make([]any, r.Len()-1)
	for i := range are {
		are[i] = boolToInt(s.members.Contains(r.Arg(i + 1)))
	}
	return are, nil
}

func allMembers(_ *request, s *memberSet) (any, error) {
	var all arrayBuilder
	s.members.Scan(all.add)
	return all.asSet()
}

func randomMembers(r *request) (any, error) {
	p, err := r.parseSampleArgs("")
	if err != nil {
		return nil, err
	}
	s, err := find[*memberSet](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	return p.response(r, s.size(), func(all *arrayBuilder, i int) {
		member, _ := s.members.GetAt(i)
		all.add(member)
	})
}

func scanMembers(r *request) (any, error) {
	return scanCollection(r, func(all *memberSet, s *scan) scanSource {
		return scanSource{all.size(), all.stamp(), all.since, func(page *arrayBuilder, i int) {
			if member, _ := all.members.GetAt(i); s.matches(member) {
				page.add(member)
			}
		}}
	})
}
