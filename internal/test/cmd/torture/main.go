// Torture breaks a real cluster on purpose and judges what its clients saw. scripts/torture.sh builds
// it and the service under torture.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/connectraft/connect/internal/test/torture"
	"github.com/connectraft/connect/internal/test/torture/accidents"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the program at once
	os.Exit(int(run(ctx)))
}

func run(ctx context.Context) torture.Verdict {
	program := flag.String("program", "", "binary of example/kv; scripts/torture.sh sets it")
	command := flag.String("command", "", "binary of cmd/connect; scripts/torture.sh sets it")
	duration := flag.Duration("duration", 45*time.Second, "how long faults are made")
	seed := flag.Uint64("seed", 0, "of the faults and their order, and of the first round; 0 draws one")
	nodes := flag.Int("nodes", 3, "size of the cluster, 3 to 5")
	rounds := flag.Int("rounds", 0, "how many rounds of accidents, and no faults; 0 is a few after the faults")
	parallel := flag.Int("parallel", 4, "how many rounds run at a time")
	flag.Parse()
	if *program == "" || *command == "" || flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "torture: run scripts/torture.sh, which knows the programs")
		return torture.Inconclusive
	}
	if *seed == 0 {
		*seed = uint64(time.Now().UnixNano())
	}
	dir, err := os.MkdirTemp("", "connect-torture-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return torture.Inconclusive
	}
	o := torture.Options{Program: *program, Command: *command, Dir: filepath.Join(dir, "faults"),
		Nodes: *nodes, Duration: *duration, Seed: *seed, Out: os.Stdout}
	verdict := torture.Valid
	if *rounds == 0 {
		*rounds = 8
		verdict = faults(ctx, o)
	}
	if verdict != torture.Violation && ctx.Err() == nil {
		fmt.Printf("\n%d rounds of accidents, from seed %d on\n", *rounds, *seed)
		verdict = worse(verdict, check(accidents.Run(ctx, accidents.Options{Program: *program, Command: *command,
			Dir: filepath.Join(dir, "accidents"), Rounds: *rounds, Parallel: *parallel, Seed: *seed,
			Out: os.Stdout})))
	}
	if verdict == torture.Valid {
		if err := os.RemoveAll(dir); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
	}
	return verdict
}

// faults tortures one cluster for the whole time.
func faults(ctx context.Context, o torture.Options) torture.Verdict {
	if err := os.Mkdir(o.Dir, 0o755); err != nil {
		return check(torture.Inconclusive, err)
	}
	fmt.Printf("seed %d, %d nodes, %v\n", o.Seed, o.Nodes, o.Duration)
	return check(torture.Run(ctx, o))
}

// check prints an error, if there is one, and makes the verdict at best Inconclusive.
func check(verdict torture.Verdict, err error) torture.Verdict {
	if err == nil {
		return verdict
	}
	fmt.Fprintln(os.Stderr, "torture:", err)
	return worse(verdict, torture.Inconclusive)
}

// worse returns the worse of two verdicts: Violation, then Inconclusive, then Valid.
func worse(a, b torture.Verdict) torture.Verdict {
	if a == torture.Violation || b == torture.Violation {
		return torture.Violation
	}
	return max(a, b)
}
