// Package remote is the client of the admin ports of a cluster: it finds the members, queries them and retries changes.
package remote

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/clusterfile"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/input"
)

// Cluster is one run of a command that talks to the members of a cluster. Any goroutine may call Say and send requests;
// everything else belongs to the goroutine that runs the command.
type Cluster struct {
	*cobra.Command
	admin   []string // flags
	File    string
	JSON    bool
	Timeout time.Duration
	self    identity

	ID    string         // of the cluster, from the cluster file or the first answer
	Asked []admin.Member // members to ask, at Admin; ID is 0 where only the address is known
	certs string         // directory; a flag
	Route Route
	// loaded is the cluster file, nil with --admin. Configured are its members, where FollowDev has last found them.
	loaded     *config.Config
	loadedFrom string
	Configured []config.Member
	// clientCerts is the directory with the certificates for the client ports, "" = they speak no TLS.
	clientCerts string
	// Changed says that the members of some group have changed since the command asked for it. Any goroutine may set it.
	Changed atomic.Bool
	// CatalogAt is the address of the node that last listed the groups, "" = none.
	CatalogAt string

	saying sync.Mutex           // held while a line of progress is written
	last   string               // that line
	said   map[string]time.Time // when each reason to wait was told last
	told   map[uint64]told
}

// AskTimeout is how long a member has to answer one request. Only tests change it.
var AskTimeout = 3 * time.Second

const (
	pollPeriod = 250 * time.Millisecond // between two attempts
	tellPeriod = time.Second            // between two lines about a step that lasts
	sayPeriod  = 30 * time.Second       // until the same reason to wait is told again
	saidMax    = 1000                   // reasons that are remembered
	askedMax   = 256                    // addresses that are asked, however many the members list
	FirstGroup = 1
)

// NewCommand makes a command that asks a cluster; do runs with a context that ends with --timeout.
func NewCommand(command *cobra.Command, timeout time.Duration,
	do func(ctx context.Context, c *Cluster, args []string) error) *cobra.Command {
	c := &Cluster{Command: command}
	f := command.Flags()
	f.StringSliceVar(&c.admin, "admin", nil,
		"admin addresses `host:port,...` to contact; the other members are discovered automatically")
	f.StringVar(&c.File, "config", "",
		"cluster `file` that lists the admin addresses (default $CONNECT_CONFIG or cluster.toml)")
	command.MarkFlagsMutuallyExclusive("admin", "config")
	f.StringVar(&c.self.file, "token-file", "",
		"`file` containing the authentication token (default $CONNECT_TOKEN or $CONNECT_TOKEN_FILE)")
	f.StringVar(&c.certs, "certs", "",
		"`directory` containing the operator certificate (default $CONNECT_CERTS, or the directory of tls.ca in the cluster file)")
	f.BoolVar(&c.JSON, "json", false, "print JSON, one object per line")
	if timeout > 0 {
		f.DurationVar(&c.Timeout, "timeout", timeout, "timeout for the command, including retries")
	}
	command.RunE = func(_ *cobra.Command, args []string) error {
		if timeout > 0 && c.Timeout <= 0 {
			return fmt.Errorf("--timeout %v: want a positive duration, such as 30s or 5m", c.Timeout)
		}
		if err := errors.Join(c.self.load(), c.Locate()); err != nil {
			return err
		}
		ctx := command.Context()
		if timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, c.Timeout)
			defer cancel()
		}
		return do(ctx, c, args)
	}
	return command
}

// NewQuiet returns a client for the members of a cluster file that prints no progress.
func NewQuiet(cfg *config.Config) (c *Cluster, err error) {
	c = &Cluster{Command: new(cobra.Command), ID: cfg.Cluster.ID, Asked: ToAsk(cfg.Members)}
	c.SetErr(io.Discard)
	_ = c.self.load() // without a token the nodes still answer /readyz
	c.Route, err = routeTo(cfg, "")
	return c, err
}

// Locate takes the addresses to ask from the command line or from a cluster file.
func (c *Cluster) Locate() error {
	if c.Flags().Changed("admin") && len(c.admin) == 0 { // do not fall back to the cluster file: it may be of another cluster
		return errors.New("--admin is empty: want host:port")
	}
	for _, address := range c.admin {
		if err := CheckAddress(address); err != nil {
			return fmt.Errorf("--admin %w", err)
		}
		c.Asked = append(c.Asked, admin.Member{Admin: address})
	}
	if len(c.admin) > 0 {
		c.Route = PlainRoute()
		if dir := cmp.Or(c.certs, os.Getenv("CONNECT_CERTS")); dir != "" {
			var err error
			c.Route, err = SecureRoute(dir, "")
			c.clientCerts = dir
			return err
		}
		return nil
	}
	file := cmp.Or(c.File, os.Getenv("CONNECT_CONFIG"), "cluster.toml")
	if c.File == "" && file == "cluster.toml" && !cli.Exists(file) && cli.Exists(clusterfile.DevFile) {
		file = clusterfile.DevFile
	}
	cfg, err := config.Load(file, config.Overrides{NoNode: true})
	if err != nil {
		if c.File == "" {
			return fmt.Errorf("%w\nspecify a member with --admin HOST:PORT, or the cluster file with --config", err)
		}
		return err
	}
	c.ID, c.loaded, c.loadedFrom = cfg.Cluster.ID, cfg, file
	c.FollowDev()
	c.Route, err = routeTo(cfg, c.certs)
	c.clientCerts = clientCerts(cfg, c.certs)
	return err
}

// FollowDev sets the members to ask to those of the cluster file, at the ports that connect dev has given them. It reports
// whether they differ from those of the previous call: connect dev may have started at the same time as this command.
func (c *Cluster) FollowDev() bool {
	if c.loaded == nil {
		return false
	}
	members, by := clusterfile.FollowMove(c.loadedFrom, c.loaded)
	if slices.Equal(members, c.Configured) {
		return false
	}
	if by != "" {
		c.Say("connect dev has moved the nodes of %s to the ports in %s", c.loadedFrom, by)
	}
	c.Configured, c.Asked = members, ToAsk(members)
	return true
}

// ToAsk returns the members of a cluster file with admin addresses that can be dialed.
func ToAsk(members []config.Member) (list []admin.Member) {
	for _, m := range members {
		list = append(list, admin.Member{ID: m.ID, Admin: admin.Dialable(m.Admin, m.Peer)})
	}
	return list
}

// Reach returns how this command reaches the cluster, for the commands that it suggests.
func (c *Cluster) Reach() overview.Reach {
	return overview.Reach{Admin: strings.Join(c.admin, ","), Config: c.File, TokenFile: c.self.file, Certs: c.certs,
		CertsInUse: c.Route.certs}
}

// Clone returns a cluster for another goroutine, which asks the same members.
func (c *Cluster) Clone() *Cluster {
	return &Cluster{Command: c.Command, JSON: c.JSON, self: c.self, ID: c.ID, Asked: slices.Clone(c.Asked), Route: c.Route}
}

func CheckAddress(address string) error {
	if flaw := input.AddressFlaw(address); flaw != "" {
		return fmt.Errorf("%q: want host:port, but the value %s", address, flaw)
	}
	if host, port, ok := input.SplitAddress(address); !ok || host == "" || port == 0 {
		return fmt.Errorf("%q: want host:port", address)
	}
	return nil
}

// learn adds members to those that are asked. An address is added again if the cluster file has it under another id.
func (c *Cluster) learn(membership *admin.Membership) {
	for _, m := range slices.Concat(membership.Voters, membership.Learners) {
		m.Admin = admin.Dialable(m.Admin, m.Peer)
		known := slices.ContainsFunc(c.Asked, func(k admin.Member) bool {
			return k.Admin == m.Admin && (k.ID == 0 || k.ID == m.ID)
		})
		if !known && m.Admin != "" && len(c.Asked) < askedMax {
			c.Asked = append(c.Asked, m)
		}
	}
}

// Printf writes to stdout. A write error is reported when the buffer is flushed.
func (c *Cluster) Printf(format string, args ...any) {
	_, _ = fmt.Fprintf(c.OutOrStdout(), format, args...)
}

// PrintJSON writes a value in one line.
func (c *Cluster) PrintJSON(v any) error { return json.NewEncoder(c.OutOrStdout()).Encode(v) }

// PrintLines writes values as JSON, a line for each.
func PrintLines[T any](c *Cluster, values []T) error {
	for _, v := range values {
		if err := c.PrintJSON(v); err != nil {
			return err
		}
	}
	return nil
}

// Say prints on stderr what the command waits for. It prints the same line at most once in sayPeriod.
func (c *Cluster) Say(format string, args ...any) {
	c.saying.Lock()
	defer c.saying.Unlock()
	line := fmt.Sprintf(format, args...)
	if at, before := c.said[line]; before && time.Since(at) < sayPeriod {
		return
	}
	if len(c.said) >= saidMax || c.said == nil {
		c.said = make(map[string]time.Time)
	}
	c.said[line] = time.Now()
	c.writeLocked(line)
}

func (c *Cluster) writeLocked(line string) {
	c.last = line
	_, _ = fmt.Fprintln(c.ErrOrStderr(), line)
}

// told is the last line about a group's change.
type told struct {
	step string
	at   time.Time
}

// tell prints the progress of a group's change on stderr: at once when a step begins, and at most once in tellPeriod
// while it lasts.
func (c *Cluster) tell(group uint64, p *admin.Progress) {
	c.saying.Lock()
	defer c.saying.Unlock()
	if last := c.told[group]; p.Step == last.step && time.Since(last.at) < tellPeriod {
		return
	}
	if c.told == nil {
		c.told = make(map[uint64]told)
	}
	c.told[group] = told{p.Step, time.Now()}
	if line := fmt.Sprintf("group %d: %s", group, progressText(p)); line != c.last {
		c.writeLocked(line)
	}
}

// Pause waits for pollPeriod, and returns false if ctx ends first.
func Pause(ctx context.Context) bool { return cli.Sleep(ctx, pollPeriod) }

// EndReason says how a context ended.
func EndReason(ctx context.Context) string {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return "--timeout expired"
	}
	return "interrupted"
}

// AdviceText has what to do next, each on lines of its own.
func (c *Cluster) AdviceText(list []overview.Advice) string {
	var b strings.Builder
	for _, a := range list {
		if dir := c.Route.certs; dir != "" {
			if _, err := os.Stat(KeyFile(dir, CAFile)); errors.Is(err, fs.ErrNotExist) {
				a.WithoutCAKey(dir)
			}
		}
		a.Command = c.Reach().Complete(a.Command)
		b.WriteString("\n" + a.Lines("  "))
	}
	return b.String()
}
