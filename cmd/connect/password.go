package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/system/escape"
	"github.com/connectraft/connect/internal/system/input"
)

const passwordBytesMax = 4 << 10

// readPassword prompts for a password twice, without echo. If stdin is not a terminal, it reads one line instead.
func readPassword(c *cobra.Command, user string) (string, error) {
	in, ok := c.InOrStdin().(*os.File)
	if !ok || !term.IsTerminal(int(in.Fd())) {
		if err := cli.ResetSignals(c.Context()); err != nil {
			return "", err
		}
		return firstLine(c.InOrStdin())
	}
	before, err := term.MakeRaw(int(in.Fd())) // before the prompt, so that no key is echoed
	if err != nil {
		return "", err
	}
	password, err := cli.UntilInterrupted(c.Context(), func() (string, error) {
		return promptTwice(term.NewTerminal(readWriter{in, escape.Raw(c.ErrOrStderr())}, ""), user)
	})
	return password, errors.Join(err, term.Restore(int(in.Fd()), before))
}

type readWriter struct {
	io.Reader
	io.Writer
}

func promptTwice(t *term.Terminal, user string) (string, error) {
	first, err := t.ReadPassword("Password for " + user + ": ")
	if err != nil {
		return "", fmt.Errorf("cannot read password: %w", err) // Ctrl-C is reported as EOF
	}
	if _, err := checkPassword(first); err != nil {
		return "", err
	}
	second, err := t.ReadPassword("Confirm password: ")
	if err != nil {
		return "", fmt.Errorf("cannot read password: %w", err)
	}
	if first != second {
		return "", errors.New("passwords do not match")
	}
	return first, nil
}

// firstLine reads a piped password.
func firstLine(r io.Reader) (string, error) {
	line, err := bufio.NewReader(io.LimitReader(r, passwordBytesMax)).ReadBytes('\n')
	if err != nil && err != io.EOF {
		return "", err
	}
	if bytes.IndexByte(line, 0) >= 0 {
		return "", errors.New("the password contains NUL bytes and may be UTF-16; want UTF-8")
	}
	return checkPassword(strings.TrimRight(input.Text(line), "\r\n"))
}

func checkPassword(text string) (string, error) {
	if text == "" {
		return "", errors.New("the password is empty")
	}
	return text, nil
}
