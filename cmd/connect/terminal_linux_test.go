package main_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
)

// terminal opens a pseudo terminal: what a program gets as one, and the side of whoever sits at it.
func terminal(t *testing.T) (program, person *os.File) {
	t.Helper()
	person, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("no pseudo terminals here: %v", err)
	}
	t.Cleanup(func() { person.Close() })
	number, err := unix.IoctlGetInt(int(person.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(person.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err == nil {
		program, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	return program, person
}

// On a terminal a removal that leaves few voters is asked about.
func TestRemovalThatLeavesFewVotersIsAskedAbout(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for answer, want := range map[string]struct {
		code   int
		voters string
	}{"y": {0, "[2]"}, "": {1, "[1 2 3]"}, "n": {1, "[1 2 3]"}} {
		f := newFake(t, 3, 1)
		program, person := terminal(t)
		cmd := exec.Command(proctest.Self(t), "member", "remove", "1", "3", "--admin="+f.address(2))
		cmd.Stdin, cmd.Stderr = program, program
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		program.Close()
		said := bufio.NewScanner(person)
		for said.Scan() && !strings.Contains(said.Text(), "[y/N]") {
		}
		if _, err := fmt.Fprintln(person, answer); err != nil {
			t.Fatal(err)
		}
		for said.Scan() { // until the program has closed its side
		}
		if code := proctest.ExitCode(cmd.Wait()); code != want.code || f.voters(1) != want.voters {
			t.Errorf("answer %q: exit code %d, the voters are %s, want %d and %s", answer, code, f.voters(1), want.code,
				want.voters)
		}
	}
}

// A terminal does not show the password, which is asked for twice.
func TestPasswordsOnATerminal(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for again, want := range map[string]int{"hunter2": 0, "hunter3": 1} {
		program, person := terminal(t)
		cmd := exec.Command(proctest.Self(t), "user", "add", "web", "--role", "write")
		cmd.Dir, cmd.Stdin, cmd.Stderr = t.TempDir(), program, program
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		program.Close()
		shown, said := "", bufio.NewReader(person)
		for _, answer := range []string{"hunter2", again} {
			prompt, err := said.ReadString(':')
			if err != nil {
				t.Fatal(err)
			}
			shown += prompt
			if _, err := fmt.Fprintln(person, answer); err != nil {
				t.Fatal(err)
			}
		}
		rest, _ := io.ReadAll(said) // until the program has closed its side
		shown += string(rest)
		if code := proctest.ExitCode(cmd.Wait()); code != want || strings.Contains(shown, "hunter") {
			t.Errorf("exit code %d, want %d; the terminal shows %q", code, want, shown)
		}
	}
}
