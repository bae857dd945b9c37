package everything

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/connectraft/connect/internal/system/children"
	"github.com/connectraft/connect/internal/test/proctest"
)

// backup is the process of connect backup --follow.
type backup struct {
	dir, log string
	starter  *children.Starter
	process  *os.Process
	exited   chan struct{}
}

func (r *run) startBackup() {
	b := &r.backup
	b.dir, b.log, b.starter = filepath.Join(r.t.TempDir(), "backups"), filepath.Join(r.t.ArtifactDir(), "backup.log"), children.New()
	r.t.Cleanup(func() {
		b.kill()
		b.starter.Close()
		if r.t.Failed() {
			log, _ := os.ReadFile(b.log)
			r.t.Logf("tail of the backup log:\n%s", log[max(0, len(log)-4000):])
		}
	})
	r.resumeBackup()
	// With a full backup from the start, the restore has to replay the log of the entire run.
	r.awaitBackup()
}

func (r *run) resumeBackup() {
	log, err := os.OpenFile(r.backup.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	must(r.t, err)
	defer log.Close()
	command := exec.Command(r.operator.Binary, proctest.Words("backup --follow "+r.backup.dir+" "+r.connectFlags())...)
	command.Stdout, command.Stderr = log, log
	must(r.t, r.backup.starter.Start(command))
	exited := make(chan struct{})
	r.backup.process, r.backup.exited = command.Process, exited
	go func() {
		defer close(exited)
		_ = command.Wait() // every exit is an error, unless the test has killed the process
	}()
}

func (b *backup) kill() {
	if b.process != nil {
		_ = b.process.Kill() // it may have exited
		<-b.exited
	}
}

func (r *run) requireBackupRuns() {
	select {
	case <-r.backup.exited:
		r.t.Fatal("connect backup --follow has exited")
	default:
	}
}

func (r *run) killBackup() {
	r.requireBackupRuns()
	r.backup.kill()
	r.awaitWrites()
	r.resumeBackup()
}

// awaitBackup waits until connect backup verify reports that the backup has all writes up to now.
func (r *run) awaitBackup() {
	now := time.Now()
	r.await("the backup is current", func() bool {
		r.requireBackupRuns()
		var verified struct {
			AsOf time.Time `json:"as_of"`
		}
		code, output := r.operator.Try("backup verify --json", r.backup.dir)
		if code != 0 { // there may be no full backup yet
			return false
		}
		must(r.t, json.Unmarshal([]byte(output), &verified))
		return verified.AsOf.After(now)
	})
}

// restore is like restoreCluster, and also resumes the effects, which a restore pauses.
func (r *run) restore() {
	r.restoreCluster()
	r.connect("effects resume")
}

// restoreCluster replaces the cluster with one that is restored from the continuous backup. The load must have stopped.
func (r *run) restoreCluster() {
	r.awaitBackup()
	r.backup.kill()
	r.kill(r.members...)
	for _, n := range r.members {
		n.Join = false
	}
	r.cluster.Forget(r.spare)
	for _, n := range r.members {
		r.cluster.Wipe(n)
		r.operator.Run("restore", r.backup.dir, "--config", r.cluster.Config, "--id", fmt.Sprint(n.ID), "--data", n.Dir)
	}
	r.start(r.members...)
	r.cluster.Ready()
}
