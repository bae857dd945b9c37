package manual_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

const syncPeriod = 500 * time.Millisecond

// pause waits for syncPeriod, and reports whether ctx is still active.
func pause(ctx context.Context) bool {
	select {
	case <-ctx.Done():
	case <-time.After(syncPeriod):
	}
	return ctx.Err() == nil
}

// startKubelet runs every pod of the cluster until the test ends. Each pod gets a new IP address.
func (c *cluster) startKubelet(t *testing.T) {
	var workers sync.WaitGroup
	t.Cleanup(workers.Wait)
	workers.Go(func() {
		stop := map[string]context.CancelFunc{} // by UID
		for pause(t.Context()) {
			var pods struct{ Items []*pod }
			if err := errors.Join(c.publishHosts(), c.api("GET", "pods", "", &pods)); err != nil {
				t.Log(err)
			}
			for _, p := range pods.Items {
				uid := p.Metadata.UID
				if stop[uid] == nil {
					ctx, cancel := context.WithCancel(t.Context())
					stop[uid] = cancel
					p.cluster, p.number = c, len(stop)+1
					workers.Go(func() {
						// A pod can be deleted before it is bound, so errors are expected.
						if err := errors.Join(p.run(ctx), p.remove(ctx)); err != nil {
							t.Logf("pod %s: %v", p.Metadata.Name, err)
						}
					})
				}
				if p.Metadata.DeletionTimestamp != "" {
					stop[uid]()
				}
			}
		}
	})
}

func (p *pod) ip() string { return fmt.Sprint("192.0.2.", p.number) }

// run runs the containers in order, until the last has finished or ctx is canceled.
func (p *pod) run(ctx context.Context) error {
	binding := fmt.Sprintf(`{"metadata": {"name": %q}, "target": {"name": "machine"}}`, p.Metadata.Name)
	if err := p.cluster.api("POST", "pods/"+p.Metadata.Name+"/binding", binding, nil); err != nil {
		return err
	}
	network := fmt.Sprintf(`
		ip netns add %[1]s
		ip link add pod%[2]d up master pods type veth peer name eth0 netns %[1]s
		ip -n %[1]s address add %[3]s/24 dev eth0
		ip -n %[1]s link set eth0 up
		ip -n %[1]s link set lo up`, p.Metadata.UID, p.number, p.ip())
	if err := errors.Join(p.cluster.try(network), p.createVolumes(), p.report("Running", "False")); err != nil {
		return err
	}
	for i, container := range append(p.Spec.InitContainers, p.Spec.Containers...) {
		isInit := i < len(p.Spec.InitContainers)
		mayFinish := isInit || p.Spec.RestartPolicy != "Always"
		for restarts := 0; ; restarts++ {
			err := p.runContainer(ctx, container, isInit, restarts)
			if err == nil && mayFinish {
				break
			}
			if p.Spec.RestartPolicy == "Never" || !pause(ctx) {
				return errors.Join(err, p.report("Failed", "False"))
			}
		}
	}
	return p.report("Succeeded", "False")
}

// remove completes the deletion of the pod, once ctx is canceled.
func (p *pod) remove(ctx context.Context) error {
	<-ctx.Done()
	options := fmt.Sprintf(`{"gracePeriodSeconds": 0, "preconditions": {"uid": %q}}`, p.Metadata.UID)
	_ = p.cluster.api("DELETE", "pods/"+p.Metadata.Name, options, nil) // a finished pod may be gone already
	return p.cluster.try(fmt.Sprint("ip link delete pod", p.number))
}

// runContainer runs a container once, and reports its readiness.
func (p *pod) runContainer(ctx context.Context, c container, isInit bool, restarts int) error {
	log, err := os.OpenFile(filepath.Join(p.cluster.dir, "logs", p.Metadata.Name), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd, err := p.command(ctx, c)
	if err := errors.Join(err, p.writeExecScript(ctx, c)); err != nil {
		return err
	}
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error {
		<-time.After(time.Duration(c.Lifecycle.PreStop.Sleep.Seconds) * time.Second)
		return cmd.Process.Signal(syscall.SIGTERM)
	}
	cmd.WaitDelay = time.Duration(p.Spec.TerminationGracePeriodSeconds) * time.Second

	running, exited := context.WithCancel(ctx)
	var prober sync.WaitGroup
	if !isInit {
		prober.Go(func() { p.probe(running, c, restarts) })
	}
	err = cmd.Run()
	if cmd.Process != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // children end with their container
	}
	exited()
	prober.Wait()
	p.containerStatus = ""
	if errors.Is(err, context.Canceled) { // a clean exit after SIGTERM
		err = nil
	}
	return errors.Join(err, p.report("Running", "False"))
}

// probe reports the status of a running container until ctx is canceled.
func (p *pod) probe(ctx context.Context, c container, restarts int) {
	startup := time.Now().Add(time.Duration(c.StartupProbe.InitialDelaySeconds) * time.Second)
	for pause(ctx) {
		isStarted := time.Now().After(startup)
		p.containerStatus = fmt.Sprintf(`{"name": %q, "state": {"running": {}}, "started": %t, "restartCount": %d}`, c.Name, isStarted, restarts)
		// Readiness includes liveness, so that a wrong liveness probe fails the test.
		ready := "False"
		if isStarted && p.passes(c.LivenessProbe) && p.passes(c.ReadinessProbe) {
			ready = "True"
		}
		err := p.report("Running", ready) // the next iteration retries
		if err == nil && ready == "True" && c.ReadinessProbe != nil && c.ReadinessProbe.Exec != nil {
			return // exec probes are too expensive to repeat
		}
	}
}

func (p *pod) passes(check *probe) bool {
	if check == nil {
		return true
	}
	if check.Exec != nil {
		return exec.Command("sh", append([]string{p.execScript()}, check.Exec.Command...)...).Run() == nil
	}
	get, client := check.HTTPGet, *unverified
	client.Timeout = time.Duration(check.TimeoutSeconds) * time.Second
	return call(&client, "", "GET", fmt.Sprintf("%s://%s:%d%s", strings.ToLower(get.Scheme), p.ip(), get.Port, get.Path), "", nil) == nil
}

// report updates the pod's status if it has changed.
func (p *pod) report(phase, ready string) error {
	status := phase + ready + p.containerStatus
	if p.reported == status {
		return nil
	}
	patch := fmt.Sprintf(`{"metadata": {"uid": %q}, "status": {"phase": %q, "podIP": %q, "containerStatuses": [%s],
		"conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": %q}]}}`,
		p.Metadata.UID, phase, p.ip(), p.containerStatus, ready, time.Now().Format(time.RFC3339))
	err := p.cluster.api("PATCH", "pods/"+p.Metadata.Name+"/status", patch, nil)
	if err == nil {
		p.reported = status
	}
	return err
}
