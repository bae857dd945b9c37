package manual_test

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
)

var runbooks = flag.Bool("docs.runbooks", false, "run the runbooks")

// TestRunbooks deploys the tutorial's service as deploy.md describes, and follows the runbooks on that cluster. The commands come
// from the pages. The test adds the steps that they give in prose, such as copying files, and checks the data after each runbook.
func TestRunbooks(t *testing.T) {
	if !*runbooks {
		t.Skip("needs -docs.runbooks: it builds a service and takes a minute")
	}
	if runWithOwnMounts(t) {
		return
	}

	o := &operator{deployment: newDeployment(t)}
	for _, runbook := range []struct {
		name   string
		follow func()
	}{
		{"deploy", o.deploy},
		{"standby", o.failOverAndReturn},
		{"add", o.addMember},
		{"remove", o.removeMember},
		{"replace", o.replaceMember},
		{"renew", o.renewCertificates},
		{"replace-ca", o.replaceCA},
		{"replace-ca-again", o.replaceCA},
		{"upgrade", o.upgrade},
		{"copy", o.copyDirectories},
		{"restore", o.restoreBackup},
		{"recover", o.recoverMajority},
		{"point-in-time", o.restorePointInTime}, // on other machines, whose layouts differ
		{"copy-back", o.copyBack},
		{"copy-back-shards", o.copyBackWithShards},
	} {
		start := time.Now()
		runbook.follow()
		o.push("after-" + runbook.name)
		o.check()
		t.Logf("%s: ok after %v", runbook.name, time.Since(start).Round(time.Second))
	}
}

// operator follows the runbooks, and tracks what the cluster must contain.
type operator struct {
	*deployment
	members []int    // in ascending order
	jobs    []string // from the head of the queue
}

var (
	jobRow       = regexp.MustCompile(`(?m)"([\w-]+)"$`)
	voterRow     = regexp.MustCompile(`(?m)^(\d+) +(?:leader|follower) `)
	generationID = regexp.MustCompile(`generation ([^\s,:]+)(?:, which| of cluster)`)
)

// submatches returns the first group of each match.
func submatches(pattern *regexp.Regexp, text string) (found []string) {
	for _, match := range pattern.FindAllStringSubmatch(text, -1) {
		found = append(found, match[1])
	}
	return found
}

// balancer is the name that the test's client dials. Only the first connect cert names it, so all later certificates must inherit it.
const balancer = "queue.test"

// call sends an HTTP request to a node until it succeeds, and returns the response.
func (o *operator) call(id int, command, flags string) string {
	o.Helper()
	o.await(fmt.Sprintf(`curl -fsS -o response --cacert certs/ca.crt -H "Authorization: Bearer $(cat app.token)" `+
		`%s --connect-to ::10.0.0.%d: https://%s:7301/%s`, flags, id, balancer, command))
	return strings.TrimSpace(o.read(o.workstation + "/response"))
}

// write applies a command exactly once, even if an election interrupts it.
func (o *operator) write(key, command, body string) {
	o.Helper()
	o.call(o.members[0], command, "-H 'Idempotency-Key: "+key+"' -d "+quote(body))
}

func (o *operator) push(job string) {
	o.Helper()
	o.write(job, "push", `{"job":"`+job+`"}`)
	o.jobs = append(o.jobs, job)
}

// check compares the voters, the jobs, and the size that each member reports with their expected values.
func (o *operator) check() {
	o.Helper()
	status := o.run("connect status --wait --timeout 5m")
	if fmt.Sprint(submatches(voterRow, status)) != fmt.Sprint(o.members) {
		o.Fatalf("want the voters %v:\n%s", o.members, status)
	}
	if state := o.runRepeatable("connect state jobs"); !slices.Equal(submatches(jobRow, state), o.jobs) {
		o.Fatalf("want the jobs %q:\n%s", o.jobs, state)
	}
	for _, id := range o.members {
		if size := o.call(id, "size", ""); size != strconv.Itoa(len(o.jobs)) {
			o.Fatalf("member %d has %s jobs, want %d", id, size, len(o.jobs))
		}
	}
}

// confirmGeneration requires that status shows all members in the generation that a restore or recovery has printed.
func (o *operator) confirmGeneration(printed, status string) {
	o.Helper()
	generations := slices.Compact(submatches(generationID, printed))
	if len(generations) != 1 {
		o.Fatalf("want one generation:\n%s", printed)
	}
	want := fmt.Sprintf("generation %s: members %s\n", generations[0], strings.Trim(fmt.Sprint(o.members), "[]"))
	if !strings.Contains(status, want) {
		o.Fatalf("the status lacks %q:\n%s", want, status)
	}
}

// editConfig replaces a pattern in the cluster file, and copies the file to the members.
func (o *operator) editConfig(pattern, replacement string) {
	path := o.workstation + "/production.toml"
	o.must(os.WriteFile(path, []byte(regexp.MustCompile(pattern).ReplaceAllString(o.read(path), replacement)), 0o600))
	o.distribute("production.toml", o.members...)
}

func (o *operator) install(id int) {
	o.must(os.MkdirAll(o.root(id)+"/root", 0o700))
	o.createVolumes(id)
	o.distribute("", id)
	if found := o.run("find " + quote(o.root(id)) + " -name ca.key -o -name ops.token"); found != "" {
		o.Fatalf("node %d must not have %s", id, found)
	}
	o.runOn(o.steps("deploy.md", "Install a node", 1)[0], id)
	o.members = append(o.members, id)
}

// retire stops a node, and removes it from the cluster file.
func (o *operator) retire(id int) {
	o.stop(id, syscall.SIGTERM)
	o.members = slices.DeleteFunc(o.members, func(member int) bool { return member == id })
	o.editConfig(fmt.Sprintf(`\[\[member\]\]\s+id = %d\n[^[]*`, id), "")
}

func (o *operator) deploy() {
	o.exports = o.steps("deploy.md", "Where commands run", 1)[0]
	steps := o.steps("deploy.md", "Create the files", 2)
	o.run(strings.Replace(steps[0], "connect cert ", "connect cert --host "+balancer+" ", 1))
	o.run(steps[1])
	o.run(o.steps("deploy.md", "Set the memory limit", 1)[0])
	unit := strings.ReplaceAll(o.read(repository+"/example/deploy/kv.service"), "kv", "queue")
	o.must(os.WriteFile(o.workstation+"/kv.service", []byte(unit), 0o600))
	for id := 1; id <= 3; id++ {
		o.install(id)
	}
	o.run(o.steps("deploy.md", "Call the service", 1)[0])
	o.jobs = []string{"wash"}

	cfg, err := config.Load(o.workstation+"/production.toml", config.Overrides{NoNode: true})
	o.must(err)
	if _, err := os.Stat(o.localize(1, cfg.Node.Data) + "/wal"); err != nil {
		o.Errorf("the node does not use the cluster file's data directory: %v", err)
	}
	if cfg.Limits.Memory == 0 {
		o.Error("the cluster file has no memory limit")
	}
}

// startNewNode follows steps 1 to 3 of "Add a member", whose example is node 4.
func (o *operator) startNewNode(id int) {
	steps := o.steps("members.md", "Add a member", 3)
	o.run("echo " + quote(strings.ReplaceAll(steps[0], "4", strconv.Itoa(id))) + " >> production.toml")
	o.run(steps[1])
	o.distribute("production.toml", o.members...)
	o.install(id)
}

func (o *operator) addMember() {
	o.startNewNode(4)
	o.runRepeatable(o.steps("members.md", "Add a member", 3)[2])
}

func (o *operator) removeMember() {
	o.runRepeatable(o.steps("members.md", "Remove a member", 1)[0])
	o.retire(4)
}

func (o *operator) replaceMember() {
	o.stop(3, syscall.SIGKILL)
	o.startNewNode(5)
	o.runRepeatable(o.steps("members.md", "Replace a machine", 1)[0])
	o.retire(3)
}

// renewCertificates renews in a shell without the exports, where the default cluster file is the tutorial's.
func (o *operator) renewCertificates() {
	before := o.run("cat certs/*")
	out, err := o.shell("connect cert --renew").CombinedOutput() // as the alerts print it
	if err == nil || o.run("cat certs/*") != before {
		o.Fatalf("a renewal with the development cluster's file must fail and change nothing:\n%s", out)
	}

	steps := o.steps("security.md", "Rotate certificates", 3)
	o.output(o.shell(steps[0]))
	o.installCertificates("certs/")
	o.runOn(steps[1], o.members...)
	o.run(steps[2])
}

// installCertificates copies the files whose names start with prefix, and waits until each member has reloaded them.
func (o *operator) installCertificates(prefix string) {
	for _, id := range o.members {
		log := o.root(id) + "/log"
		reloads := strings.Count(o.read(log), "reloaded certificates")
		o.distribute(prefix, id)
		o.await(fmt.Sprintf("test $(grep -c 'reloaded certificates' %s) -gt %d", quote(log), reloads))
	}
}

// replaceCA checks after each step that clients are served, and that only the intended CAs are trusted.
func (o *operator) replaceCA() {
	steps := o.steps("security.md", "Replace the CA", 3)
	old := o.read(o.workstation + "/certs/ca.crt")

	// A failed attempt must keep the current CA, or the next one would not trust it.
	o.run("! {\n" + strings.Replace(steps[0], "production.toml", "missing.toml", 1) + "\n}")
	if o.read(o.workstation+"/certs/ca.crt") != old {
		o.Fatal("a failure of step 1 has changed ca.crt")
	}

	o.run(steps[0])
	fresh := o.read(o.workstation + "/certs/new-ca.crt")
	if fresh == old || o.read(o.workstation+"/certs/ca.crt") != fresh+old {
		o.Fatal("after step 1, ca.crt must contain a new CA, the current one, and no other")
	}

	o.installCertificates("certs/ca.crt")
	o.check()
	o.installCertificates("certs/node-")
	o.distribute("certs/operator", o.members...)
	o.run(steps[1])

	o.run(steps[2])
	o.installCertificates("certs/ca.crt")
	if o.read(o.workstation+"/certs/ca.crt") != fresh {
		o.Fatal("after step 4, ca.crt must contain only the new CA")
	}
}

// upgrade deploys the tutorial's change. The restarts also load the renewed certificates.
func (o *operator) upgrade() {
	for _, diff := range blocks(o.T, "tutorial.md", "diff") { // the second corrects the first
		o.run("TERMINALS=/dev/null" + prelude + editStep(diff))
	}
	steps := o.steps("changing-a-service.md", "Upgrade the service", 3)
	o.runRepeatable(steps[0])
	o.upload("bin/queue bin/connect", "/root/", o.members...)
	o.runOn(steps[1], o.members...)

	restart := o.steps("members.md", "Rolling restart", 3)
	for _, id := range o.members {
		o.runRepeatable(withID(id, restart[0]))
		o.runOn(restart[1], id)
		o.run(restart[2])
	}
	o.runRepeatable(steps[2])

	o.write("urgent", "push", `{"job":"iron","urgent":true}`)
	o.jobs = slices.Insert(o.jobs, 0, "iron")
}

func (o *operator) emptyDirectories(ids ...int) {
	o.runOn(o.steps("deploy.md", "Empty a data directory", 1)[0], ids...)
}

// copyDirectories replaces the data of all members with copies, so that the data survives only if those are complete.
func (o *operator) copyDirectories() {
	o.runOn(o.steps("deploy.md", "Copy a data directory", 1)[0], o.members...)
	o.emptyDirectories(o.members...)
	o.runOn(o.steps("deploy.md", "Put a copy back", 1)[0], o.members...)
	for _, id := range o.members {
		o.start(id)
	}
}

// restore follows "Restore" with the given backup, and the arguments that select it on the nodes.
func (o *operator) restore(backup, arguments string) {
	steps := o.steps("backup.md", "Restore", 4)
	o.editConfig(`join = true`, "")
	o.upload(backup, "/root/", o.members...)
	o.runOn(steps[0], o.members...)
	printed := o.runOn(strings.Replace(steps[1], "/root/queue.backup", arguments, 1), o.members...)
	o.runOn(steps[2], o.members...)
	o.confirmGeneration(printed, o.run(steps[3]))
}

func (o *operator) restoreBackup() {
	o.run(o.steps("backup.md", "Take a backup", 1)[0])
	o.write("unsaved", "push", `{"job":"unsaved"}`)
	o.restore("queue.backup", "/root/queue.backup")
}

func (o *operator) restorePointInTime() {
	follow := o.shell(o.exports + "\nCONNECT_TOKEN_FILE=backup.token exec " + o.steps("backup.md", "Continuous backup", 1)[0])
	follow.Stderr = o.Output()
	o.must(follow.Start())
	defer terminate(follow, syscall.SIGKILL)
	o.await(o.steps("backup.md", "Monitor the backup", 1)[0])

	steps := o.steps("backup.md", "Point-in-time restore", 2)
	o.push("only-in-the-log")
	o.write("mistake", "pop", "{}")
	o.await(steps[0] + " | grep pop")
	terminate(follow, syscall.SIGTERM)

	mistake := strings.Fields(o.run(steps[0]))[0]
	o.restore("backups", strings.ReplaceAll(steps[1], "TIME", mistake))
}

// recoverMajority loses all machines but node 1, which has served a read of every write in the preceding check.
func (o *operator) recoverMajority() {
	o.stop(2, syscall.SIGKILL)
	o.stop(5, syscall.SIGKILL)

	steps := o.steps("incidents.md", "Recover without the majority", 6)
	o.runOn(steps[0], 1)
	o.runOn(steps[1], 1)
	printed := o.runOn(steps[2], 1)
	o.runOn(steps[3], 1)

	o.retire(2)
	o.retire(5)
	o.startNewNode(6)
	o.startNewNode(7)
	o.runRepeatable(steps[4])
	o.confirmGeneration(printed, o.run(steps[5]))
}
