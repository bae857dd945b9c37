package server

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/system/input"
	"github.com/connectraft/connect/internal/system/logqueue"
	"github.com/connectraft/connect/server/internal/request/socket"
	"github.com/connectraft/connect/server/internal/startup/boot"
	"github.com/connectraft/connect/server/internal/startup/process"
)

const (
	waitVariable = "CONNECT_START_WAIT"
	defaultWait  = "90s"
)

// startWait returns how long Main waits for each unavailable port, certificate or disk. flag is the value of -wait.
func startWait(flag string) (time.Duration, error) {
	text := cmp.Or(flag, os.Getenv(waitVariable), defaultWait)
	limit, err := time.ParseDuration(input.Trim(text))
	if err != nil || limit < 0 {
		return 0, fmt.Errorf("-wait or $%s = %q: want a duration such as %s, or 0 to disable waiting", waitVariable, text, defaultWait)
	}
	return limit, nil
}

// awaitConfig is loadConfig that waits for the certificates which the cluster file names. It does not wait for the
// cluster file itself.
func awaitConfig(ctx context.Context, file string, over config.Overrides, limit time.Duration, log io.Writer) (*config.Config, error) {
	cfg, err := loadConfig(file, over)
	if err == nil {
		return cfg, nil
	}
	withoutNode := over
	withoutNode.NoNode = true // reads no certificates, and tells the format of the log
	cfg, fileErr := loadConfig(file, withoutNode)
	if fileErr != nil {
		return nil, err
	}
	logger, flushLog := logqueue.Protect(slog.New(process.NewLogHandler(log, cfg.Output, new(slog.LevelVar))))
	defer flushLog()
	waiter := boot.Waiter{Limit: limit, Logger: logger}
	err = waiter.Do(ctx, func() (err error) {
		cfg, err = loadConfig(file, over)
		return err
	})
	return cfg, err
}

// listenOr returns the given listener if there is one. Otherwise it listens on bind, or on advertised if bind is empty.
func (s *Server) listenOr(ctx context.Context, given net.Listener, name, advertised, bind string) (net.Listener, error) {
	if given != nil {
		return given, nil
	}
	return socket.Listen(ctx, name, advertised, bind, s.backend.Logger)
}

// awaitListener is listenOr that waits for the address.
func (s *Server) awaitListener(ctx context.Context, given net.Listener, name, advertised, bind string) (l net.Listener, err error) {
	err = s.options.waiter.Do(ctx, func() (err error) {
		l, err = s.listenOr(ctx, given, name, advertised, bind)
		return err
	})
	return l, err
}

// awaitFreePort waits until the server could listen at an address. It closes the port again: clients would hang in its
// backlog until the recovery has ended.
func (s *Server) awaitFreePort(ctx context.Context, given net.Listener, name, advertised, bind string) error {
	if given != nil || advertised == "" {
		return nil
	}
	l, err := s.awaitListener(ctx, nil, name, advertised, bind)
	if err != nil {
		return err
	}
	return l.Close()
}
