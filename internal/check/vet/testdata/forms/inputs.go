// Package forms has several forms of each documented mistake, and similar code that is correct. A comment marks each line that
// must be reported: "want" for an error, "want warning" for advice, followed by a part of the message.
package forms

import (
	"context"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"time"

	sm "github.com/connectraft/connect/statemachine"
)

type Host struct {
	Text   string
	Number int
	Due    sm.Timers[string]
	Tasks  sm.Outbox[string]
}

var (
	_ = sm.Write("inputs", (*Host).inputs)
	_ = sm.Write("io", (*Host).io)
	_ = sm.Write("exits", (*Host).exits)
	_ = sm.Write("concurrency", (*Host).concurrency)
	_ = sm.Write("take", (*Host).take).Waits(sm.NewError("EMPTY", "empty"), func(h *Host, _ struct{}) int {
		return h.Number - time.Now().Second() // want local clock
	})

	_ = sm.Timer("due", func(h *Host) *sm.Timers[string] { return &h.Due }, (*Host).onTimer)
	_ = sm.Effect("task", func(h *Host) *sm.Outbox[string] { return &h.Tasks }, onResult)
	_ = sm.Upgrade(2, func(h *Host, _ sm.Meta) error {
		h.Text = time.Now().String() // want local clock
		h.Number = calls             // want package variable calls
		_, err := os.Stat("old")     // want local files
		return err
	})

	calls int
)

func (h *Host) take(sm.Meta, struct{}) (int, error) { return h.Number, nil }

func (h *Host) inputs(m sm.Meta, name string) (int, error) {
	h.Number = int(time.Since(m.Time))                        // want local clock
	<-time.After(time.Second)                                 // want waits on the local clock
	_, cancel := context.WithTimeout(context.Background(), 1) // want waits on the local clock
	cancel()
	h.Text = m.Time.Local().String()            // want time zone
	h.Number = m.Time.In(time.Local).Hour()     // want time zone
	h.Text = time.UnixMilli(1).Format(name)     // want time zone
	h.Text = os.ExpandEnv(name)                 // want host or the process
	h.Text, _ = os.Hostname()                   // want host or the process
	if _, isSet := os.LookupEnv(name); !isSet { // want host or the process
		h.Number = runtime.NumCPU() // want host or the process
	}
	h.Text = time.UnixMilli(1).UTC().Format(name)
	log.Print(time.Since(m.Time), os.Getpid())
	return 0, nil
}

func (h *Host) io(_ sm.Meta, name string) (int, error) {
	_, _ = http.DefaultClient.Get(name) // want network
	_, _ = net.LookupHost(name)         // want network
	_ = exec.Command(name).Run()        // want another process
	h.Text = net.JoinHostPort(name, http.StatusText(http.StatusOK))
	_, _ = os.Stderr.WriteString(name)
	return 0, nil
}

func must(err error) {
	if err != nil {
		log.Default().Fatalln(err) // want exits -> must
	}
}

func (h *Host) exits(_ sm.Meta, err error) (int, error) {
	must(err)
	defer os.Exit(1) // want terminates
	runtime.Goexit() // want terminates
	return 0, nil
}

func (h *Host) concurrency(_ sm.Meta, results chan int) (int, error) {
	var workers sync.WaitGroup
	workers.Go(func() { h.Number++ }) // want concurrency
	for n := range results {          // want concurrency
		h.Number += n
	}
	var mu sync.Mutex
	mu.Lock()
	defer mu.Unlock()
	return <-results, nil // want concurrency
}

func (h *Host) onTimer(_ sm.Meta, name string) {
	calls++
	h.Number = calls          // want package variable calls
	_, _ = net.Dial("", name) // want network
	log.Fatal(name)           // want terminates
}

func onResult(h *Host, _ sm.Meta, name string, _ int, _ error) {
	h.Text = os.Getenv(name)  // want host or the process
	_ = os.Mkdir(name, 0o700) // want local files
	os.Exit(1)                // want terminates
}
