package drive

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"strconv"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
)

// raftLogger passes raft's log lines to slog. Raft's info level has a line for each message of an election, so it
// becomes debug; this package logs changes of state itself.
type raftLogger struct{ log *slog.Logger }

var _ raft.Logger = raftLogger{}

func (l raftLogger) print(level slog.Level, v ...any) {
	if l.log.Enabled(context.Background(), level) {
		l.log.Log(context.Background(), level, fmt.Sprint(v...))
	}
}

func (l raftLogger) printf(level slog.Level, format string, v ...any) {
	if l.log.Enabled(context.Background(), level) {
		l.log.Log(context.Background(), level, replicaInText.ReplaceAllStringFunc(fmt.Sprintf(format, v...), memberInText))
	}
}

// replicaInText matches a random replica ID, which raft writes in hex or, in a configuration, in decimal.
var replicaInText = regexp.MustCompile(`\b([4-7][0-9a-f]{15}|[4-9][0-9]{18})\b`)

func memberInText(text string) string {
	if len(text) == 16 {
		text = "0x" + text
	}
	id, _ := strconv.ParseUint(text, 0, 64)
	return strconv.FormatUint(replicaid.Member(id), 10)
}

func (l raftLogger) Debug(v ...any)                   { l.print(slog.LevelDebug, v...) }
func (l raftLogger) Debugf(format string, v ...any)   { l.printf(slog.LevelDebug, format, v...) }
func (l raftLogger) Info(v ...any)                    { l.print(slog.LevelDebug, v...) }
func (l raftLogger) Infof(format string, v ...any)    { l.printf(slog.LevelDebug, format, v...) }
func (l raftLogger) Warning(v ...any)                 { l.print(slog.LevelWarn, v...) }
func (l raftLogger) Warningf(format string, v ...any) { l.printf(slog.LevelWarn, format, v...) }
func (l raftLogger) Error(v ...any)                   { l.print(slog.LevelError, v...) }
func (l raftLogger) Errorf(format string, v ...any)   { l.printf(slog.LevelError, format, v...) }

// Fatal and Panic mean that raft cannot go on. Both panic: the group's step recovers and stops that group alone.
func (l raftLogger) Fatal(v ...any)                 { panic(fmt.Sprint(v...)) }
func (l raftLogger) Fatalf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }
func (l raftLogger) Panic(v ...any)                 { panic(fmt.Sprint(v...)) }
func (l raftLogger) Panicf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }
