package main

import (
	"fmt"
	"time"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// followTurn has the program in systems/follow measure one row.
func followTurn(row, needs string, flags ...string) turn {
	return turn{rows: []trial.Row{{Name: row}}, system: system{
		System: report.System{Name: report.Connect, Title: "Connect", Kind: serving}, program: "follow", flags: flags, needs: needs}}
}

// following measures how soon changes reach 10,000 subscribers, and what the subscribers cost.
func following() *study {
	return &study{name: "following", draw: noPictures, turns: []turn{
		followTurn("1,000 answers", "", "-answers=1000"),
		followTurn("1,000 answers, a writer of other keys", "", "-answers=1000", "-writer=others"),
		followTurn("1 answer", "", "-answers=1"),
		followTurn("1 answer, a writer of other keys", "", "-answers=1", "-writer=others"),
		followTurn("1 answer, a writer of that answer", "", "-answers=1", "-writer=followed"),
	}, show: func(r *report.Report, _ string) report.Sections {
		return report.Sections{"following": r.Following()}
	}}
}

// workers measures how soon a waiting worker has a job.
func workers() *study {
	return &study{name: "workers", draw: noPictures, turns: []turn{
		followTurn("Go", "", "-worker=go"),
		followTurn("curl, a stream, a new process claims", "curl", "-worker=stream"),
		followTurn("curl, long requests, a new process claims", "curl", "-worker=long"),
		followTurn("redis-cli, SUBSCRIBE, a new process claims", "redis-cli", "-worker=subscribe"),
		followTurn("redis-cli, SUBSCRIBE, a running process claims", "redis-cli", "-worker=subscribe-piped"),
		followTurn("redis-cli, BLPOP", "redis-cli", "-worker=blpop"),
	}, show: func(r *report.Report, _ string) report.Sections {
		return report.Sections{"workers": r.Workers()}
	}}
}

// unread watches the memory minute after minute while subscribers never read. A length below a minute gives a single short row.
func unread(length time.Duration) *study {
	t := followTurn("minute 1", "", "-unread")
	for minute := 2; minute <= int(length/time.Minute); minute++ {
		t.rows = append(t.rows, trial.Row{Name: fmt.Sprintf("minute %d", minute)})
	}
	return &study{name: "unread", turns: []turn{t}, draw: noPictures, show: func(r *report.Report, _ string) report.Sections {
		return report.Sections{"unread": r.Unread()}
	}}
}
