package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/input"
)

// cluster is one run of a command that talks to the members of a cluster. Any goroutine may call say and send requests;
// everything else belongs to the goroutine that runs the command.
type cluster struct {
	*cobra.Command
	admin   []string // flags
	file    string
	json    bool
	timeout time.Duration
	self    identity

	id    string         // of the cluster, from the cluster file or the first answer
	asked []admin.Member // members to ask, at Admin; ID is 0 where only the address is known
	certs string         // directory; a flag
	way   route
	// loaded is the cluster file, nil with --admin. configured are its members, where followDev has last found them.
	loaded     *config.Config
	loadedFrom string
	configured []config.Member
	// clientCerts is the directory with the certificates for the client ports, "" = they speak no TLS.
	clientCerts string
	// members is the membership of the first group at the start of a command that changes members.
	members *admin.Membership
	// changed says that the members of some group have changed since the command asked for it. Any goroutine may set it.
	changed atomic.Bool
	// catalogAt is the address of the node that last listed the groups, "" = none.
	catalogAt string

	saying sync.Mutex           // held while a line of progress is written
	last   string               // that line
	said   map[string]time.Time // when each reason to wait was told last
	told   map[uint64]told
}

// askTimeout is how long a member has to answer one request. Only tests change it.
var askTimeout = 3 * time.Second

const (
	pollPeriod  = 250 * time.Millisecond // between two attempts
	tellPeriod  = time.Second            // between two lines about a step that lasts
	sayPeriod   = 30 * time.Second       // until the same reason to wait is told again
	saidMax     = 1000                   // reasons that are remembered
	askedMax    = 256                    // addresses that are asked, however many the members list
	firstGroup  = 1
	changeLimit = 10 * time.Minute // a new member may have to fetch a large snapshot
	quickLimit  = 30 * time.Second
)

// newAsk makes a command that asks a cluster; do runs with a context that ends with --timeout.
func newAsk(command *cobra.Command, timeout time.Duration,
	do func(ctx context.Context, c *cluster, args []string) error) *cobra.Command {
	c := &cluster{Command: command}
	f := command.Flags()
	f.StringSliceVar(&c.admin, "admin", nil,
		"admin addresses `host:port,...` to ask; one member knows the others")
	f.StringVar(&c.file, "config", "",
		"cluster `file` to take them from (default $CONNECT_CONFIG or cluster.toml)")
	command.MarkFlagsMutuallyExclusive("admin", "config")
	f.StringVar(&c.self.file, "token-file", "",
		"`file` with the token to show (default $CONNECT_TOKEN or $CONNECT_TOKEN_FILE)")
	f.StringVar(&c.certs, "certs", "",
		"`directory` with the certificate of the operator (default $CONNECT_CERTS or that of ca in the cluster file)")
	f.BoolVar(&c.json, "json", false, "print JSON, an object in a line")
	if timeout > 0 {
		f.DurationVar(&c.timeout, "timeout", timeout, "how long to try and to wait")
	}
	command.RunE = func(_ *cobra.Command, args []string) error {
		if timeout > 0 && c.timeout <= 0 {
			return fmt.Errorf("--timeout %v: want more than 0, such as 30s or 5m", c.timeout)
		}
		if err := errors.Join(c.self.load(), c.locate()); err != nil {
			return err
		}
		ctx := command.Context()
		if timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, c.timeout)
			defer cancel()
		}
		return do(ctx, c, args)
	}
	return command
}

// locate takes the addresses to ask from the command line or from a cluster file.
func (c *cluster) locate() error {
	if c.Flags().Changed("admin") && len(c.admin) == 0 { // do not fall back to the cluster file: it may be of another cluster
		return errors.New("--admin is empty: want host:port")
	}
	for _, address := range c.admin {
		if err := checkAddress(address); err != nil {
			return fmt.Errorf("--admin %w", err)
		}
		c.asked = append(c.asked, admin.Member{Admin: address})
	}
	if len(c.admin) > 0 {
		c.way = plainRoute()
		if dir := cmp.Or(c.certs, os.Getenv("CONNECT_CERTS")); dir != "" {
			var err error
			c.way, err = secureRoute(dir, "")
			c.clientCerts = dir
			return err
		}
		return nil
	}
	file := cmp.Or(c.file, os.Getenv("CONNECT_CONFIG"), "cluster.toml")
	if c.file == "" && file == "cluster.toml" && !exists(file) && exists(devClusterFile) {
		file = devClusterFile
	}
	cfg, err := config.Load(file, config.Overrides{NoNode: true})
	if err != nil {
		if c.file == "" {
			return fmt.Errorf("%w\nname a member with --admin HOST:PORT, or the file with --config", err)
		}
		return err
	}
	c.id, c.loaded, c.loadedFrom = cfg.Cluster.ID, cfg, file
	c.followDev()
	c.way, err = routeTo(cfg, c.certs)
	c.clientCerts = clientCerts(cfg, c.certs)
	return err
}

// followDev sets the members to ask to those of the cluster file, at the ports that connect dev has given them. It reports
// whether they differ from those of the previous call: connect dev may have started at the same time as this command.
func (c *cluster) followDev() bool {
	if c.loaded == nil {
		return false
	}
	members, by := followMove(c.loadedFrom, c.loaded)
	if slices.Equal(members, c.configured) {
		return false
	}
	if by != "" {
		c.say("connect dev has moved the nodes of %s to the ports in %s", c.loadedFrom, by)
	}
	c.configured, c.asked = members, toAsk(members)
	return true
}

func toAsk(members []config.Member) (list []admin.Member) {
	for _, m := range members {
		list = append(list, admin.Member{ID: m.ID, Admin: admin.Dialable(m.Admin, m.Peer)})
	}
	return list
}

// reach returns how this command reaches the cluster, for the commands that it suggests.
func (c *cluster) reach() overview.Reach {
	return overview.Reach{Admin: strings.Join(c.admin, ","), Config: c.file, TokenFile: c.self.file, Certs: c.certs,
		CertsInUse: c.way.certs}
}

// another returns a cluster for another goroutine, which asks the same members.
func (c *cluster) another() *cluster {
	return &cluster{Command: c.Command, json: c.json, self: c.self, id: c.id, asked: slices.Clone(c.asked), way: c.way}
}

func checkAddress(address string) error {
	if flaw := input.AddressFlaw(address); flaw != "" {
		return fmt.Errorf("%q: want host:port, and it %s", address, flaw)
	}
	if host, port, ok := input.SplitAddress(address); !ok || host == "" || port == 0 {
		return fmt.Errorf("%q: want host:port", address)
	}
	return nil
}

// learn adds members to those that are asked. An address is added again if the cluster file has it under another id.
func (c *cluster) learn(membership *admin.Membership) {
	for _, m := range slices.Concat(membership.Voters, membership.Learners) {
		m.Admin = admin.Dialable(m.Admin, m.Peer)
		known := slices.ContainsFunc(c.asked, func(k admin.Member) bool {
			return k.Admin == m.Admin && (k.ID == 0 || k.ID == m.ID)
		})
		if !known && m.Admin != "" && len(c.asked) < askedMax {
			c.asked = append(c.asked, m)
		}
	}
}

// printf writes to stdout. A write error is reported when the buffer is flushed.
func (c *cluster) printf(format string, args ...any) {
	_, _ = fmt.Fprintf(c.OutOrStdout(), format, args...)
}

// printJSON writes a value in one line.
func (c *cluster) printJSON(v any) error { return json.NewEncoder(c.OutOrStdout()).Encode(v) }

// printLines writes values as JSON, a line for each.
func printLines[T any](c *cluster, values []T) error {
	for _, v := range values {
		if err := c.printJSON(v); err != nil {
			return err
		}
	}
	return nil
}

// say prints on stderr what the command waits for. It prints the same line at most once in sayPeriod.
func (c *cluster) say(format string, args ...any) {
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

func (c *cluster) writeLocked(line string) {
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
func (c *cluster) tell(group uint64, p *admin.Progress) {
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

// pause waits for pollPeriod, and returns false if ctx ends first.
func pause(ctx context.Context) bool { return sleepFor(ctx, pollPeriod) }

// why says how a context ended.
func why(ctx context.Context) string {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return "--timeout is over"
	}
	return "interrupted"
}

// ids joins ids for people.
func ids(list []uint64) string { return overview.IDs(list) }
