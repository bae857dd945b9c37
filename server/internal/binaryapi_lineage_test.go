package internal_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/operate/restore"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
)

// movingName is a dialer that leads every address to one node, like a DNS name that changes.
type movingName struct {
	t      *testing.T
	target atomic.Value
	last   atomic.Pointer[net.Conn]
}

func (n *movingName) DialContext(ctx context.Context, network, _ string) (net.Conn, error) {
	conn, err := nettest.Dialer(n.t).DialContext(ctx, network, n.target.Load().(string))
	if err == nil {
		n.last.Store(&conn)
	}
	return conn, err
}

// moveTo changes the node, and breaks the connection to the previous one.
func (n *movingName) moveTo(cluster *servertest.Cluster) {
	n.target.Store(cluster.Members[0].Client)
	if conn := n.last.Load(); conn != nil {
		_ = (*conn).Close()
	}
	time.Sleep(time.Second)
}

// withPassword gives a cluster the user "default", whose password starts with the given one.
func withPassword(t *testing.T, password string) func(*config.Config) {
	file := filepath.Join(t.TempDir(), "users.toml")
	t.Setenv("PASSWORD_"+password, password+"-password")
	users := "[[user]]\nname = 'default'\nrole = 'admin'\npassword = 'env:PASSWORD_" + password + "'\n"
	must(t, os.WriteFile(file, []byte(users), 0o600))
	return func(c *config.Config) { c.Access.Users = file }
}

// expectUnreachable checks that a write fails with the reason, and certainly was not applied.
func expectUnreachable(t *testing.T, c *client.Client, reason string) {
	t.Helper()
	_, err := appendID.Call(t.Context(), c, operation{ID: -1})
	if !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrUnknown) || !strings.Contains(err.Error(), reason) {
		t.Errorf("got %v, want ErrUnavailable with %q", err, reason)
	}
}

func expectIDs(t *testing.T, cluster *servertest.Cluster, want ...int) {
	t.Helper()
	if ids, err := listIDs.Call(t.Context(), cluster.Servers[0], operation{}); err != nil || !slices.Equal(ids, want) {
		t.Errorf("the state is %v (%v), want %v", ids, err, want)
	}
}

func write(t *testing.T, c *client.Client, id int) {
	t.Helper()
	_, err := appendID.Call(t.Context(), c, operation{ID: id})
	must(t, err)
}

func TestClientDoesNotUseAnotherCluster(t *testing.T) {
	for name, o := range map[string]client.Options{
		"in a session":      {},
		"without a session": {AtMostOnce: true},
		"with a password":   {Password: "own-password"},
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				start := func(password string) *servertest.Cluster {
					if o.Password == "" {
						return servertest.Start(t, historyService(), 1)
					}
					return servertest.Start(t, historyService(), 1, withPassword(t, password))
				}
				own, other, name := start("own"), start("other"), &movingName{t: t}
				o.Dialer = name
				c := connectTo(t, o, own.Members...)
				name.moveTo(own)
				write(t, c, 1)

				name.moveTo(other)
				expectUnreachable(t, c, "belongs to another cluster")
				expectIDs(t, other)

				name.moveTo(own)
				write(t, c, 2)
				expectIDs(t, own, 1, 2)
			})
		})
	}
}

// The client is opened before the bootstrap, so its first connection reports no cluster.
func TestClientDoesNotUseItsNodesOnEmptyVolumes(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		cluster := servertest.Start(t, historyService(), 2)
		emptyAll(t, cluster)
		cluster.Restart(0)
		c := connectTo(t, client.Options{}, cluster.Members[0])
		expectUnreachable(t, c, "")
		cluster.Restart(1)
		write(t, c, 1)
		time.Sleep(time.Second)

		volumes := slices.Clone(cluster.Dirs)
		emptyAll(t, cluster)
		cluster.Restart(0)
		expectUnreachable(t, c, "belongs to no cluster yet")
		cluster.Restart(1)
		expectUnreachable(t, c, "belongs to another cluster")
		expectIDs(t, cluster)

		emptyAll(t, cluster)
		cluster.Dirs = volumes
		cluster.Restart(0)
		cluster.Restart(1)
		write(t, c, 2)
		expectIDs(t, cluster, 1, 2)
	})
}

// A node that serves nothing does not decide the client's cluster, and its open connection is not used later either.
func TestClientBelongsToTheFirstClusterThatServesIt(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		own, other := servertest.Start(t, historyService(), 1), servertest.Start(t, historyService(), 2)
		other.Kill(1)
		time.Sleep(5 * time.Second)
		c := connectTo(t, client.Options{}, other.Members[0], own.Members[0])
		write(t, c, 1)
		expectIDs(t, own, 1)

		other.Restart(1)
		own.Kill(0)
		time.Sleep(5 * time.Second)
		expectUnreachable(t, c, "")
		expectIDs(t, other)
	})
}

// emptyAll stops the nodes, and gives them empty directories.
func emptyAll(t *testing.T, cluster *servertest.Cluster) {
	for i := range cluster.Servers {
		cluster.Kill(i)
		cluster.Dirs[i] = t.TempDir()
	}
	time.Sleep(time.Second) // a write on a connection that is about to break has an unknown outcome
}

// backUp saves a backup from a member's admin port.
func backUp(t *testing.T, member config.Member) (file string) {
	t.Helper()
	transport := &http.Transport{DialContext: nettest.Dialer(t).DialContext, DisableKeepAlives: true}
	response, err := (&http.Client{Transport: transport}).Post("http://"+member.Admin+"/v1/backup", "application/json", strings.NewReader("{}"))
	must(t, err)
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	must(t, err)

	file = filepath.Join(t.TempDir(), "backup")
	must(t, os.WriteFile(file, content, 0o600))
	return file
}

// Each restore has another cluster ID, so only the root can relate it to the first cluster.
func TestClientFollowsRestoresUnderOtherNames(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		cluster := servertest.Start(t, historyService(), 1)
		c := connectTo(t, client.Options{}, cluster.Members...)
		write(t, c, 0)

		for i, name := range []string{"blue", "green"} {
			file := backUp(t, cluster.Members[0])
			emptyAll(t, cluster)
			target := restore.Target{Cluster: name, Generation: generation.New(""), ID: 1, Voters: []uint64{1},
				Dir: cluster.Dirs[0], SegmentBytes: 2 << 20}
			must(t, errors.Join(restore.Write(t.Context(), target, []string{file}), restore.Finish(target.Dir)))
			cluster.RestartWith(0, historyService(), func(c *config.Config) { c.Cluster.ID = name })
			write(t, c, i+1)
		}
		expectIDs(t, cluster, 0, 1, 2)
	})
}

// A client that knows its cluster needs as many round trips for a new connection as one that does not.
func TestNamingTheClusterTakesNoRoundTrip(t *testing.T) {
	for _, password := range []string{"", "ignored"} {
		nettest.Virtual(t, func(t *testing.T) {
			cluster, name := startHistory(t, 1), &movingName{t: t}
			c := connectTo(t, client.Options{Dialer: name, Password: password}, cluster.Members...)
			reconnectAndRead := func() time.Duration {
				name.moveTo(cluster)
				start := time.Now()
				_, err := listIDs.Call(t.Context(), c, operation{})
				must(t, err)
				return time.Since(start)
			}
			if first, second := reconnectAndRead(), reconnectAndRead(); second > first {
				t.Errorf("password %q: the first connection took %v of virtual time, and the second %v", password, first, second)
			}
		})
	}
}
