package backupcmd

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/operate/timeline"
)

const (
	shownArgs     = 4  // arguments printed per command
	shownArgBytes = 40 // bytes printed per argument
	// logTimeLayout keeps all digits, so that the time can be given to --until.
	logTimeLayout = "2006-01-02T15:04:05.000000000Z07:00"
)

func newBackupLog() *cobra.Command {
	var from, until, name string
	command := &cobra.Command{Use: "log DIR", Short: "List the writes in a continuous backup, with timestamps",
		Args: cobra.ExactArgs(1),
		Long: `List the writes in a directory created with --follow: time, group, index, command and abbreviated
arguments. The writes of each group are listed in order. To restore the state just before a write, pass its time to
connect restore --until. Times are shown in the time zone of --from or --until, or in UTC by default.
DIR may be s3://BUCKET/PREFIX.

Exit codes: 0 success; 1 a file is corrupted; 2 usage error or no backup found.`}
	f := command.Flags()
	f.StringVar(&from, "from", "", "list only writes at or after this `time`, such as 2026-12-22T14:00+01:00")
	f.StringVar(&until, "until", "", "list only writes before this `time`")
	f.StringVar(&name, "command", "", "list only commands with this `name` (case-insensitive)")
	command.RunE = func(c *cobra.Command, args []string) error {
		first, errFrom := timeFlag(c, "from", from)
		end, errUntil := timeFlag(c, "until", until)
		if err := errors.Join(errFrom, errUntil, cli.ResetSignals(c.Context())); err != nil {
			return err
		}
		zone := first.Location()
		if first.IsZero() {
			zone = end.Location()
		}
		store, err := storeOf(c.Context(), args[0])
		if err != nil {
			return err
		}
		corruption, err := timeline.Commands(store, args[0], func(w *timeline.Command) error {
			if w.Time.Before(first) || !end.IsZero() && !w.Time.Before(end) || name != "" && !strings.EqualFold(name, w.Name) {
				return nil
			}
			return printCommand(c.OutOrStdout(), w, zone)
		})
		if err == nil && len(corruption) > 0 {
			return cli.Failf("some writes are not listed: %w", errors.Join(corruption...))
		}
		return err
	}
	return command
}

// timeFlag parses a time flag, or returns the zero time if the flag is absent. An empty value is an error, since it may come from
// an unset shell variable.
func timeFlag(c *cobra.Command, name, value string) (time.Time, error) {
	if !c.Flags().Changed(name) {
		return time.Time{}, nil
	}
	at, err := parseTime(value, time.Now())
	if err != nil {
		return at, fmt.Errorf("--%s %q: %w", name, value, err)
	}
	return at, nil
}

func printCommand(w io.Writer, c *timeline.Command, zone *time.Location) error {
	fields := append(DatabaseLabel(c.Write), formatArg([]byte(c.Name)))
	for _, arg := range c.Args[:min(len(c.Args), shownArgs)] {
		fields = append(fields, formatArg(arg))
	}
	if len(c.Args) > shownArgs {
		fields = append(fields, "...")
	}
	_, err := fmt.Fprintf(w, "%s group %d index %d %s\n", c.Time.In(zone).Format(logTimeLayout), c.Group, c.Index,
		strings.Join(fields, " "))
	return err
}

// DatabaseLabel returns the output field for a write's Redis database, or nil for database 0.
func DatabaseLabel(w timeline.Write) []string {
	if w.Database == 0 {
		return nil
	}
	return []string{fmt.Sprintf("[database %d]", w.Database)}
}

func formatArg(arg []byte) string {
	text := cli.QuoteArg(string(arg[:min(len(arg), shownArgBytes)]))
	if len(arg) > shownArgBytes {
		text += "..."
	}
	return text
}
