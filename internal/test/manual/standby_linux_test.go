package manual_test

import (
	"regexp"
	"slices"
	"strings"
	"syscall"
)

const standby = 9

// printedCommand returns the indented command with the given prefix in a command's output.
func (o *operator) printedCommand(output, prefix string) string {
	o.Helper()
	command := regexp.MustCompile(`(?m)^ +` + prefix + `.*`).FindString(output)
	if command == "" {
		o.Fatalf("no %s command in:\n%s", prefix, output)
	}
	return command
}

// failOverAndReturn follows "A standby site" in backup.md. The standby replicates group 20, but is removed from group 21.
func (o *operator) failOverAndReturn() {
	primary := slices.Clone(o.members)
	o.startNewNode(standby)
	o.members = primary
	o.runRepeatable(o.steps("backup.md", "A standby site", 2)[0])
	o.runRepeatable("connect group create 20")
	o.checkStandby()
	o.stop(standby, syscall.SIGTERM) // so that it gets no data of that group
	o.runRepeatable("connect group create 21")
	o.runRepeatable("connect member remove 9 --group 21")
	o.start(standby)

	o.push("replicated")
	o.call(standby, "size", "") // a linearizable read waits for the preceding writes
	o.stop(standby, syscall.SIGTERM)
	o.write("lost", "push", `{"job":"lost"}`)
	for _, id := range primary {
		o.stop(id, syscall.SIGKILL)
	}
	o.start(standby)

	o.failOver()
	o.push("at-the-standby")
	o.check()

	for _, id := range primary { // the machines boot
		o.start(id)
	}
	o.await(`(connect status 2>&1 || true) | grep '\[split-brain\].* intended, send all clients to member 9\.'`)
	o.returnTo(primary)
	o.checkStandby()

	o.runRepeatable("connect member remove 9\nconnect group remove 20")
	o.retire(standby)
}

// checkStandby requires that the standby is a learner in groups 1 and 20, and that there are no others.
func (o *operator) checkStandby() {
	o.Helper()

	// The members spread the leadership of the two groups, so any single run can meet an election.
	out := o.await(o.steps("backup.md", "A standby site", 2)[1])
	groups := submatches(regexp.MustCompile(`(?m)^(\d+) .* 1 2 3 +9 +ok$`), out)
	if !slices.Equal(groups, []string{"1", "20"}) || !regexp.MustCompile(`(?m)^9 +learner .* ok$`).MatchString(out) {
		o.Fatalf("want the standby as a learner of groups 1 and 20:\n%s", out)
	}
}

func (o *operator) failOver() {
	steps := o.steps("backup.md", "Fail over", 3)
	o.runOn(steps[0], standby)
	printed := o.runOn(steps[1], standby)
	o.members = []int{standby}

	// Status prints the same remedy as the recovery. Neither may include the nodes' token, which lacks the role.
	const status = `(connect status --token-file node.token 2>&1 || true)`
	o.await(status + ` | grep -F '[group-lost]'`)
	for _, output := range []string{printed, o.run(status)} {
		if command := o.printedCommand(output, "connect group remove 21 "); strings.Contains(command, "node.token") {
			o.Errorf("the command has a token that lacks its role: %s", command)
		}
	}
	o.runRepeatable(o.printedCommand(printed, "connect group remove 21 "))
	o.confirmGeneration(printed, o.run(steps[2]))
}

func (o *operator) returnTo(primary []int) {
	steps := o.steps("backup.md", "Return to the primary site", 3)
	o.emptyDirectories(primary...)
	o.members = append(slices.Clone(primary), standby)
	o.editConfig(`(?m)\[\[member\]\]\s+id = [123]$`, "$0\njoin = true")
	o.runOn(steps[0], primary...)
	o.runRepeatable(steps[1])
	o.check()

	o.runRepeatable(steps[2])
	o.members = primary
	o.emptyDirectories(standby)
	o.runOn(steps[0], standby)
	o.runRepeatable(o.steps("backup.md", "A standby site", 2)[0])
}
