package forms

import (
	"time"

	sm "github.com/connectraft/connect/statemachine"
)

type Presence struct {
	Online, Marked, Later, Plain sm.Timers[string]
	Locks                        sm.Leases[string, time.Time]
}

func online(p *Presence) *sm.Timers[string] { return &p.Online }

func (p *Presence) gone(sm.Meta, string) {}

func (p *Presence) touch(meta sm.Meta, name string) { p.Online.Set(name, meta.Time.Add(time.Minute)) }

func (p *Presence) ping(meta sm.Meta, name string) (bool, error) {
	p.touch(meta, name)
	p.Plain.Set(name, meta.Time)
	return true, nil
}

func (p *Presence) mark(meta sm.Meta, name string) (bool, error) {
	p.Marked.Set(name, meta.Time.Add(time.Minute))
	return true, nil
}

func (p *Presence) delay(meta sm.Meta, name string) (bool, error) {
	p.Later.Set(name, meta.Time.Add(time.Minute))
	return true, nil
}

func (p *Presence) unlock(name string) (bool, error) {
	p.Locks.Delete(name) // want a read changes the state
	return true, nil
}

func (p *Presence) unlocked(sm.Meta, string, time.Time) {
	time.Sleep(time.Second) // want in the lease "lock"
}

var (
	offline = sm.Timer("offline", online, (*Presence).gone)
	marked  = sm.Timer("marked", func(p *Presence) *sm.Timers[string] { return &p.Marked }, (*Presence).gone)
	later   = sm.Timer("later", func(p *Presence) *sm.Timers[string] { return &p.Later }, (*Presence).gone)
	delay   = sm.Write("delay", (*Presence).delay)

	PresenceDeclarations = []sm.On[*Presence]{
		sm.Grace(offline, time.Minute), sm.Grace(marked, time.Minute), sm.Grace(later, time.Minute),
		sm.Timer("plain", func(p *Presence) *sm.Timers[string] { return &p.Plain }, (*Presence).gone),
		sm.Write("ping", (*Presence).ping), // want warning the write "ping" sets a timer of Online
		sm.Write("enter", (*Presence).mark),
		sm.Write("stay", (*Presence).mark).Key().Frees(),
		delay.Frees(),
		sm.Read("unlock", (*Presence).unlock),
		sm.Lease("lock", func(p *Presence) *sm.Leases[string, time.Time] { return &p.Locks }, time.Minute, (*Presence).unlocked),
	}
)
