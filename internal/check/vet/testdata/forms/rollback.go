package forms

import sm "github.com/connectraft/connect/statemachine"

type Pool struct {
	Used    int
	Entries map[string]int
	Seats   map[string]int
	Retries map[string]int
	Notes   []int
}

type Transfer struct {
	From, To string
	Amount   int
}

var ErrFull = sm.NewError("FULL", "no capacity")

func (p *Pool) create(n int) (int, error) {
	if p.Used+n > 10 {
		return 0, ErrFull
	}
	p.Used += n
	return p.Used, nil
}

func (p *Pool) addAt(_ sm.Meta, n int) error {
	if p.Used+n > 10 {
		return ErrFull
	}
	p.Used += n
	return nil
}

func (p *Pool) addToCatalog(n int) error {
	if n > 10 {
		return ErrFull
	}
	p.Used += n
	return nil
}

func (p *Pool) addToLog(n int)        { p.Notes = append(p.Notes, n) }
func (p *Pool) note(_ sm.Meta, n int) { p.Notes = append(p.Notes, n) }

var _ = sm.Write("batches", func(p *Pool, m sm.Meta, sizes []int) (ids []int, _ error) {
	if len(sizes) == 0 {
		return nil, ErrFull
	}
	for _, n := range sizes {
		if err := p.addAt(m, n); err != nil { // want warning not rolled back
			return nil, err
		}
	}
	return ids, nil
})

var _ = sm.Write("result", func(p *Pool, _ sm.Meta, sizes []int) (ids []int, _ error) {
	for _, n := range sizes {
		id, err := p.create(n) // want warning statemachine.Atomic
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
})

// This batch is correct, so it must not be an error.
var _ = sm.Write("closure", func(p *Pool, _ sm.Meta, sizes []int) (ids []int, _ error) {
	before := p.Used
	undo := func() { p.Used = before }
	for _, n := range sizes {
		id, err := p.create(n) // want warning not rolled back
		if err != nil {
			undo()
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
})

var _ = sm.Write("name", func(p *Pool, _ sm.Meta, sizes []int) (int, error) {
	for i := 0; i < len(sizes); i++ {
		if err := p.addToCatalog(sizes[i]); err != nil { // want warning not rolled back
			return 0, err
		}
	}
	return 0, nil
})

var _ = sm.Write("twice", func(p *Pool, _ sm.Meta, n int) (int, error) {
	first, err := p.create(n) // want warning not rolled back
	if err != nil {
		return 0, err
	}
	second, err := p.create(n)
	if err != nil {
		return 0, err
	}
	return first + second, nil
})

var _ = sm.Write("keywords", func(p *Pool, _ sm.Meta, request Transfer) (int, error) {
	p.Entries[request.To] += request.Amount // want warning not rolled back
	p.Seats[request.To] += request.Amount   // want warning not rolled back
	if p.Used < request.Amount {
		return 0, ErrFull
	}
	p.Used -= request.Amount
	return 0, nil
})

// The remaining writes are correct.

var _ = sm.Write("once", func(p *Pool, m sm.Meta, t Transfer) (int, error) {
	p.addToLog(t.Amount)
	p.note(m, t.Amount)
	p.Retries[t.From] += 1
	id, err := p.create(t.Amount)
	next := id + 1
	if err != nil {
		return 0, err
	}
	p.Seats[t.To] = next
	return id, nil
})

var _ = sm.Write("prechecked", func(p *Pool, m sm.Meta, sizes []int) (int, error) {
	total := 0
	for _, n := range sizes {
		total += n
	}
	if p.Used+total > 10 {
		return 0, ErrFull
	}
	for _, n := range sizes {
		if err := p.addAt(m, n); err != nil {
			return 0, err
		}
	}
	return 0, nil
})

var _ = sm.Write("progress", func(p *Pool, _ sm.Meta, sizes []int) (ids []int, _ error) {
	for _, n := range sizes {
		id, err := p.create(n)
		if err != nil {
			return ids, err
		}
		ids = append(ids, id)
	}
	return ids, nil
})

var _ = sm.Write("undone", func(p *Pool, _ sm.Meta, n int) (int, error) {
	first, err := p.create(n)
	if err != nil {
		return 0, err
	}
	second, err := p.create(n)
	if err != nil {
		p.Used -= n
		return 0, err
	}
	return first + second, nil
})
