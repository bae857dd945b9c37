package main

import (
	"bufio"
	"bytes"
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/system/children"
)

// devDir has the program, the logs and the data of connect dev.
const devDir = ".connect"

func newDev() *cobra.Command {
	var file string
	var http bool
	command := &cobra.Command{Use: "dev [PROGRAM]", Short: "Run a cluster of a program on this machine",
		Long: `Build the program in the present directory, or the one that is named (a directory with a Go program, or an executable),
and run each member of the cluster file as a process until this command is interrupted. A process that ends is started
again, so kill -9 shows what the cluster survives. Its data stays in ` + devDir + ` and is there the next time. Another
program cannot read it, and is refused until you remove that directory.

Without a cluster file there are three nodes, with the client ports 7001 to 7003, and for --http the ports 7301 to 7303.
The other commands find them with --config ` + devDir + `/cluster.toml.

Exit codes: 0 interrupted; 1 the program does not build, or does not start; 2 wrong command line or cluster file.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			program := "."
			if len(args) > 0 {
				program = args[0]
			}
			return runDev(c.Context(), c.OutOrStdout(), file, program, http)
		}}
	command.Flags().StringVar(&file, "config", "", "cluster `file` (default cluster.toml, if it is there)")
	command.Flags().BoolVar(&http, "http", false, "serve typed commands over HTTP too; a cluster file says so itself")
	return command
}

// dev is a cluster whose nodes are processes of this one.
type dev struct {
	out     io.Writer // of the terminal
	file    string
	binary  string
	starter *children.Starter
	way     route      // to the admin ports
	mu      sync.Mutex // held to write to out
}

func runDev(ctx context.Context, out io.Writer, file, program string, http bool) error {
	if err := os.MkdirAll(devDir, 0o755); err != nil {
		return bad("%w", err)
	}
	file, cfg, err := devConfig(file, http)
	if err != nil {
		return err
	}
	binary, err := buildProgram(ctx, program)
	if ctx.Err() != nil {
		return nil
	}
	if err == nil {
		err = ownsData(binary)
	}
	if err != nil {
		return err
	}
	d := &dev{out: out, file: file, binary: binary, starter: children.New()}
	if d.way, err = routeTo(cfg, ""); err != nil {
		return err
	}
	defer d.starter.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var running sync.WaitGroup
	for _, m := range cfg.Members {
		running.Go(func() {
			if err := d.keep(ctx, m.ID); err != nil {
				cancel(err)
			}
		})
	}
	d.greet(ctx, cfg)
	<-ctx.Done()
	running.Wait()
	if failed := context.Cause(ctx); !errors.Is(failed, context.Canceled) {
		return failed
	}
	return nil
}

// devConfig returns the path and the content of the cluster file to use. It writes a file if there is none.
func devConfig(file string, http bool) (string, *config.Config, error) {
	if file == "" {
		file = "cluster.toml"
		if _, err := os.Stat(file); errors.Is(err, os.ErrNotExist) {
			file = filepath.Join(devDir, "cluster.toml")
			text, err := clusterFile("dev", []string{"127.0.0.1", "127.0.0.1", "127.0.0.1"}, http)
			if err != nil {
				return "", nil, err
			}
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				return "", nil, bad("%w", err)
			}
		}
	}
	c, err := config.Load(file, config.Overrides{NoNode: true})
	if err != nil {
		return "", nil, err
	}
	if http && c.Members[0].HTTP == "" {
		return "", nil, fmt.Errorf("--http: %s has no http addresses, add them there", file)
	}
	return file, c, nil
}

// buildProgram returns the path of an executable, which it builds if program is a directory.
func buildProgram(ctx context.Context, program string) (string, error) {
	info, err := os.Stat(program)
	if err != nil {
		return "", err
	}
	if !info.IsDir() {
		return filepath.Abs(program)
	}
	binary, err := filepath.Abs(filepath.Join(devDir, "program"))
	if err = errors.Join(err, os.MkdirAll(devDir, 0o755)); err != nil {
		return "", bad("%w", err)
	}
	build := exec.CommandContext(ctx, "go", "build", "-o", binary, ".")
	build.Dir = program
	if out, err := build.CombinedOutput(); err != nil {
		return "", bad("the program in %s does not build: %w\n%s", program, err, out)
	}
	return binary, nil
}

// ownsData refuses to run a program on data that another program has left: its nodes would stop at the first command in
// the log that they do not know. Programs are the same if they are built from the same package. A program whose package
// is not known is accepted, and so is data of an earlier release, which does not record its program.
func ownsData(binary string) error {
	info, err := buildinfo.ReadFile(binary)
	if err != nil || info.Path == "" || info.Path == "command-line-arguments" {
		return nil
	}
	file := filepath.Join(devDir, "owner")
	logs, err := filepath.Glob(filepath.Join(devDir, "*", "wal"))
	if err == nil && len(logs) == 0 {
		err = os.WriteFile(file, []byte(info.Path), 0o644)
	}
	if err != nil {
		return bad("%w", err)
	}
	owner, err := os.ReadFile(file)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return bad("%w", err)
	case string(owner) != info.Path:
		return bad("%s has the data of %s, which %s cannot read: remove the directory first, or only %s if the program has "+
			"just got another name", devDir, owner, info.Path, file)
	}
	return nil
}

const (
	devPause    = time.Second      // before a process that has ended is started again
	devLife     = 3 * time.Second  // a process that ends sooner has failed to start
	devTries    = 3                // how often that may happen in a row
	devStopTime = 15 * time.Second // for a process that was asked to end
)

// keep runs a node until ctx ends, and starts it again when it ends by itself.
func (d *dev) keep(ctx context.Context, id uint64) error {
	before := 0 // bytes in the log, of earlier calls of connect dev
	if info, err := os.Stat(d.logOf(id)); err == nil {
		before = int(info.Size())
	}
	for short := 0; ; {
		begun := time.Now()
		err := d.run(ctx, id)
		if ctx.Err() != nil {
			return nil
		}
		if short++; time.Since(begun) > devLife {
			short = 0
		}
		if short == devTries {
			return bad("node %d does not start: %w: %s\nits log is %s", id, err, lastLine(d.logOf(id), before), d.logOf(id))
		}
		d.say("node %d has ended (%v) and is started again", id, err)
		if !sleepFor(ctx, devPause) {
			return nil
		}
	}
}

func (d *dev) logOf(id uint64) string { return filepath.Join(devDir, fmt.Sprintf("%d.log", id)) }

// lastLine returns the last line of a log, which says why a program has ended. It ignores what an earlier run has written.
func lastLine(path string, from int) string {
	text, _ := os.ReadFile(path) // the caller names the file
	text = bytes.TrimSpace(text[max(min(from, len(text)), len(text)-1000):])
	return string(text[bytes.LastIndexByte(text, '\n')+1:])
}

// run starts the process of a node once, and waits for its end.
func (d *dev) run(ctx context.Context, id uint64) error {
	log, err := os.OpenFile(d.logOf(id), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	number := strconv.FormatUint(id, 10)
	node := exec.Command(d.binary, "-config", d.file, "-id", number, "-data", filepath.Join(devDir, number))
	node.Stdout, node.Stderr = log, log
	if err := d.starter.Start(node); err != nil {
		return err
	}
	d.say("node %d runs as process %d", id, node.Process.Pid)
	ended := make(chan error, 1)
	go func() { ended <- node.Wait() }()
	select {
	case err := <-ended:
		if err == nil {
			err = errors.New("without an error")
		}
		return err
	case <-ctx.Done():
	}
	_ = node.Process.Signal(syscall.SIGTERM) // it may have ended by itself
	select {
	case <-ended:
	case <-time.After(devStopTime):
		_ = node.Process.Kill()
		<-ended
	}
	return nil
}

// greet waits until every node serves, and says how to reach them. The cluster may lack a member with join = true: it was
// not added yet, or was removed. The others do not wait for it.
func (d *dev) greet(ctx context.Context, cfg *config.Config) {
	var first, joined []config.Member
	for _, m := range cfg.Members {
		if m.Join {
			joined = append(joined, m)
			continue
		}
		if first = append(first, m); !d.waitFor(ctx, m, 50*time.Millisecond) {
			return
		}
	}
	d.say("the cluster serves; any node takes any command:")
	for _, m := range first {
		d.introduce(cfg, m)
	}
	d.say("kill -9 one of the processes to see what happens; an interrupt ends all")
	var waiting sync.WaitGroup
	for _, m := range joined {
		waiting.Go(func() {
			if d.waitFor(ctx, m, time.Second) {
				d.introduce(cfg, m)
			}
		})
	}
	waiting.Wait()
}

// waitFor reports whether a node serves before ctx ends. It asks again after a pause.
func (d *dev) waitFor(ctx context.Context, m config.Member, pause time.Duration) bool {
	for !d.way.isReady(ctx, m.Admin) {
		if !sleepFor(ctx, pause) {
			return false
		}
	}
	return true
}

func (d *dev) introduce(cfg *config.Config, m config.Member) {
	flags, scheme := clientRoute(cfg)
	line := fmt.Sprintf("  node %d: redis-cli%s -p %s", m.ID, flags, portOf(m.Client))
	if m.HTTP != "" {
		line += ", or " + scheme + "://" + m.HTTP
	}
	d.say("%s; state: %s://%s/status", line, d.way.scheme, m.Admin)
}

func (a route) isReady(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, a.scheme+"://"+address+"/readyz", nil)
	if err != nil {
		return false
	}
	response, err := a.http.Do(request)
	if err != nil {
		return false
	}
	_ = response.Body.Close()
	return response.StatusCode == http.StatusOK
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}

// sleepFor reports whether it slept to the end.
func sleepFor(ctx context.Context, pause time.Duration) bool {
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

func (d *dev) say(format string, args ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, _ = fmt.Fprintf(d.out, format+"\n", args...)
	if b, ok := d.out.(*bufio.Writer); ok {
		_ = b.Flush() // the next line may come much later
	}
}
