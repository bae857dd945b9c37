package accidents

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/test/torture"
)

// summary prints rounds as they end, and counts them. Its methods may be called from any goroutine.
type summary struct {
	out   io.Writer
	began time.Time

	mu struct {
		sync.Mutex
		rounds, back, refused, violations, inconclusive, acknowledged int
		seeds                                                         []string // of the violations
		walResets                                                     int
		met                                                           stageCounts
	}
}

func (s *summary) add(r report) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.rounds++
	s.mu.acknowledged += r.acknowledged
	s.mu.walResets += r.outcome.walResets
	for _, reached := range r.met {
		s.mu.met[reached]++
	}
	var accidents []string
	for i := range r.plan.accidents {
		accidents = append(accidents, r.plan.accidents[i].String())
	}
	head := fmt.Sprintf("seed %d, %d nodes, %d groups: %s:", r.plan.seed, r.plan.size, r.plan.groups,
		strings.Join(accidents, "; "))
	switch {
	case r.violation != nil:
		s.mu.violations++
		s.mu.seeds = append(s.mu.seeds, fmt.Sprint(r.plan.seed))
		fmt.Fprintf(s.out, "VIOLATION %s\n%s\n%v\nlogs and data are in %s\n", head, strings.Join(r.diary, "\n"),
			r.violation, r.kept)
	case r.inconclusive != nil:
		s.mu.inconclusive++
		fmt.Fprintf(s.out, "not conclusive %s %v\n", head, r.inconclusive)
	case r.outcome.unavailable != "":
		s.mu.refused++
		fmt.Fprintf(s.out, "%s refuses: %s\n", head, r.outcome.unavailable)
	default:
		s.mu.back++
		fmt.Fprintf(s.out, "%s back after %.1f s with %d writes\n", head, r.outcome.took.Seconds(), r.acknowledged)
	}
}

// end prints the sums and returns the verdict.
func (s *summary) end(interrupted error) torture.Verdict {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintf(s.out, "%d members rejoined with a new log; setbacks met them %v\n", s.mu.walResets, s.mu.met)
	fmt.Fprintf(s.out, "%d rounds in %.0f s, %d acknowledged writes: %d clusters came back, %d said that they "+
		"cannot, %d violations, %d not conclusive\n", s.mu.rounds, time.Since(s.began).Seconds(), s.mu.acknowledged,
		s.mu.back, s.mu.refused, s.mu.violations, s.mu.inconclusive)
	switch {
	case s.mu.violations > 0:
		fmt.Fprintf(s.out, "%v: seeds %s; run one again with scripts/torture.sh -rounds 1 -seed N\n", torture.Violation,
			strings.Join(s.mu.seeds, " "))
		return torture.Violation
	case s.mu.inconclusive > 0 || interrupted != nil || s.mu.acknowledged == 0:
		return torture.Inconclusive
	}
	return torture.Valid
}
