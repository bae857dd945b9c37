package manual_test

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
)

// serve runs a script that starts nodes, and returns a function that kills them.
func (o *operator) serve(script string) (kill func()) {
	command := o.shell(o.exports + "\n" + script + "\nwait")
	command.Stderr, command.SysProcAttr.Setpgid = o.Output(), true
	o.must(command.Start())
	return func() {
		_ = syscall.Kill(-command.Process.Pid, syscall.SIGKILL) // they may have exited
		_ = command.Wait()
	}
}

// copyBack gets a deleted job back from a second cluster.
func (o *operator) copyBack() {
	o.run("connect backup --output before.backup")
	o.write("deleted", "pop", "{}")

	steps := o.steps("incidents.md", "Read a backup", 3)
	local := strings.NewReplacer("127.0.0.1", "10.0.0.20", "backups/ --until 2026-12-22T14:03:12.48+01:00", "before.backup")
	o.run(local.Replace(steps[0]))
	if got, want := lastLine(o.run(local.Replace(steps[1]))), fmt.Sprint(len(o.jobs)); got != want {
		o.Fatalf("the replay counts %s jobs, want %s", got, want)
	}
	defer o.serve(steps[2])()
	o.await("connect status --wait --config second.toml")

	found := submatches(jobRow, o.runRepeatable("connect state jobs --config second.toml"))
	if len(found) != len(o.jobs) {
		o.Fatalf("the second cluster has the jobs %q, want %q", found, o.jobs)
	}
	o.write("copied", "push", `{"job":"`+found[0]+`"}`)
	o.jobs = append(o.jobs[1:], o.jobs[0])
}

// copyBackWithShards reads a balance from a backup of the bank, because the tutorial's service cannot be sharded.
func (o *operator) copyBackWithShards() {
	o.run("rm -r second second.toml")
	o.output(exec.CommandContext(o.ctx, "go", "build", "-buildvcs=false", "-o", o.dir+"/bin/bank", repository+"/example/bank"))
	o.backUpShardedBank()

	steps := o.steps("incidents.md", "Read a sharded backup", 2)
	local := strings.NewReplacer("127.0.0.1", "10.0.0.22", "queue.backup", "bank.backup",
		"go build -o second/service .", "cp ../bin/bank second/service")
	o.run(local.Replace(steps[0]))
	if balances := o.run(local.Replace(steps[1])); !slices.Contains(strings.Split(balances, "\n"), "100") {
		o.Fatalf("no shard has the balance 100:\n%s", balances)
	}
}

func lastLine(output string) string {
	output = strings.TrimSpace(output)
	return output[strings.LastIndex(output, "\n")+1:]
}

func (o *operator) backUpShardedBank() {
	o.run(`connect init --http -o bank.toml 10.0.0.21 10.0.0.21 10.0.0.21
		printf '[shards]\ncount = 24\n[log]\nsegment = "4MiB"\n' >>bank.toml`)
	defer o.serve("for id in 1 2 3; do bank -config bank.toml -id $id -data bank/$id >bank-$id.log 2>&1 & done")()

	o.await(`curl -fsS -H 'Idempotency-Key: first' -d '{"account":"ann","cents":100}' http://10.0.0.21:7301/deposit`)
	o.await("connect status --wait --config bank.toml")
	o.runRepeatable("connect backup --output bank.backup --config bank.toml")
}
