package sim

import (
	"errors"
	"time"

	"github.com/connectraft/connect/internal/engine/cluster/membership"
	"github.com/connectraft/connect/internal/engine/cluster/rejoin"
)

// This file executes the requests of rejoin.Rejoin, as node/rejoin.go does.

func (p *process) tickRejoin() {
	p.stepRejoin(rejoin.Input{Tick: true})
	p.after(p.w.plan.config.electionTime()/2, p.tickRejoin)
}

func (p *process) stepRejoin(in rejoin.Input) {
	if p.failed != nil {
		return
	}
	p.noteRetirement()
	p.isInRejoin = true
	requests := p.rejoin.Step(in)
	p.isInRejoin = false
	p.checkConflict()
	p.checkReplaceAfter(in.Response, requests)
	for _, request := range requests {
		p.execute(request)
	}
}

func (p *process) execute(request rejoin.Request) {
	response := &rejoin.Response{Request: request}
	respond := func(err error) {
		response.Err = err
		p.stepRejoin(rejoin.Input{Response: response})
	}
	switch c := &p.w.plan.config; request.Kind {
	case rejoin.Probe:
		p.probe(request.Peer, false, func(status rejoin.NodeStatus, err error) {
			response.Status = status
			respond(err)
		})
	case rejoin.WriteDisk:
		p.after(p.w.between(c.diskMin, c.diskMax), func() { p.writeDisk(request.Write, respond) })
	default:
		from := p.id
		propose := func(g *group, step membership.ConfStep, done func(error)) {
			c := g.w.newChange(g.w.oracle.group(g.id), step.Changes, step.Version, step.Members...)
			c.rejoiner, c.done = from, done
			c.submit(g)
			p.h.onRejoinStep(requestedStep(step.Changes), g.id)
		}
		p.callGroup(request.GroupRequest, propose, func(r membership.GroupReport, err error) {
			response.Report = r
			respond(err)
		})
	}
}

func (p *process) writeDisk(write func() error, respond func(error)) {
	err := p.mayCrash(write)
	if errors.Is(err, errDied) {
		p.w.stats.reached.add(crashInBootstrap, p.h.isInitialReplica() && p.node.Retirement() == nil)
		p.w.stats.reached.add(crashInReset, p.node.Retirement() != nil)
		p.h.crash(p.w.rng.disk.IntN(2) == 0)
		p.h.start(p.w.between(0, 100*time.Millisecond))
		return
	}
	if err == nil {
		p.noteCluster()
	} else {
		p.h.checkOpenError(err)
	}
	for _, g := range p.groups {
		g.OnStartupResponse()
	}
	respond(err)
}

// mayCrash runs a step of a bootstrap or WAL reset. Random faults rarely hit these steps, so it occasionally crashes the process
// during or right after the step, and returns errDied.
func (p *process) mayCrash(step func() error) error {
	if !p.opened || p.w.healed || p.w.rng.disk.IntN(16) > 0 {
		return step()
	}
	p.h.crashStart = 1 + p.w.rng.disk.IntN(choose(p.w.rng.disk, 4, 20))
	p.h.dying(func() { _ = step() })
	return errDied
}
