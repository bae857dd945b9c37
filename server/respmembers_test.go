package server_test

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
)

// repliesTo sends commands on a new connection, and returns all replies with spaces between their lines.
func repliesTo(t *testing.T, cfg *config.Config, commands ...string) string {
	t.Helper()
	c := dial(t, cfg)
	c.send(strings.Join(commands, "\r\n") + "\r\nquit\r\n")
	all, err := io.ReadAll(c.in)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(strings.Fields(string(all)), " ")
}

// slotsOf returns the reply to CLUSTER SLOTS that names these nodes, the master first, as repliesTo formats it.
func slotsOf(nodes ...*config.Config) string {
	text := fmt.Sprintf("*1 *%d :0 :16383", 2+len(nodes))
	for _, n := range nodes {
		host, port, _ := net.SplitHostPort(n.Self().Client)
		text += fmt.Sprintf(" *4 $%d %s :%s $40 %040x *0", len(host), host, port, n.Node.ID)
	}
	return text + " +OK"
}

func TestEachMemberAdvertisesItselfAsMaster(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		configs := threeConfigs(t)
		servers := serveAll(t, configs, counterService)
		awaitSlots := func(nodes ...*config.Config) {
			t.Helper()
			await(t, slotsOf(nodes...), func() bool { return repliesTo(t, nodes[0], "cluster slots") == slotsOf(nodes...) })
		}
		awaitSlots(configs[0], configs[1], configs[2])
		awaitSlots(configs[2], configs[0], configs[1])
		_, port, _ := net.SplitHostPort(configs[1].Self().Client)
		for command, want := range map[string]string{
			"sentinel get-master-addr-by-name test": " " + port + " +OK", "sentinel master mymaster": "flags $6 master ",
			"sentinel sentinels test": "*2 *10 ", "sentinel replicas test": "*0", "sentinel masters": "num-other-sentinels $1 2 ",
			"sentinel master other": "-ERR No such master with that name: want test or mymaster", "sentinel failover test": "-ERR unknown",
			"role": "*3 $6 master :", "readonly": "+OK +OK", "cluster info": "cluster_state:ok", "cluster myid": "0002 +OK",
			"cluster keyslot 123456789": ":12739", "cluster keyslot a{123456789}{b}": ":12739", "cluster keyslot {}{a}": ":13650",
			"cluster failover": "-ERR unknown subcommand", "cluster slots 1": "-ERR unknown subcommand",
		} {
			if got := repliesTo(t, configs[1], command); !strings.Contains(got, want) {
				t.Errorf("%s: no %q in %q", command, want, got)
			}
		}

		kill(t, servers[2])
		awaitSlots(configs[0], configs[1])
		servers[2] = serve(t, configs[2], counterService)
		awaitSlots(configs[0], configs[1], configs[2])
		awaitReady(t, servers[2])
		if _, err := servers[0].Node().Group(1).ChangeMembership(t.Context(), node.Change{Remove: []uint64{3}}, nil); err != nil {
			t.Fatal(err)
		}
		awaitSlots(configs[0], configs[1])
		await(t, "the removed node returns CLUSTERDOWN", func() bool {
			return strings.HasPrefix(repliesTo(t, configs[2], "cluster slots"), "-CLUSTERDOWN")
		})
	})
}

func TestPartitionedNodeIsNotAdvertisedAsMaster(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		p := newPartialPartition(t)
		time.Sleep(10 * time.Second) // virtual time; longer than an election
		for command, want := range map[string]string{"cluster slots": "-CLUSTERDOWN", "cluster shards": "-CLUSTERDOWN",
			"cluster info": "cluster_state:fail", "sentinel get-master-addr-by-name test": "-CLUSTERDOWN", "sentinel masters": "master,s_down"} {
			if isolated, third := repliesTo(t, p.isolated, command), repliesTo(t, p.third, command); !strings.Contains(isolated, want) ||
				strings.Contains(third, want) {
				t.Errorf("%s: want %q in %q, and not in %q", command, want, isolated, third)
			}
		}
	})
}

// Cluster mode is hidden from auto-detecting client libraries unless it is configured. They would otherwise reject commands that work on a
// single server.
func TestProbesFindAClusterOnlyIfConfigured(t *testing.T) {
	t.Parallel()
	for _, isCluster := range []bool{false, true} {
		nettest.Virtual(t, func(t *testing.T) {
			s, cfg := open(t, counterService, fmt.Sprintf("[redis]\ncluster = %t\n", isCluster))
			awaitReady(t, s)
			for commands, isProbe := range map[string]bool{
				"cluster slots": false, "hello 3,client setinfo lib-name ioredis,cluster slots": false, "hello 3,cluster shards": false,
				"hello 2,cluster slots": true, "client setinfo lib-name mine,cluster slots": true, "cluster nodes": true,
				"client setinfo lib-name ioredis,cluster info": false, "client setinfo lib-name go-redis,cluster info": true,
			} {
				got, isRejected := repliesTo(t, cfg, strings.Split(commands, ",")...), isProbe && !isCluster
				if !isRejected && !strings.Contains(got, "1638") ||
					strings.HasSuffix(got, "-ERR This instance has cluster support disabled +OK") != isRejected {
					t.Errorf("cluster = %t, %s: %s", isCluster, commands, got)
				}
			}
			if got := repliesTo(t, cfg, "info cluster"); strings.Contains(got, "cluster_enabled:1") != isCluster {
				t.Errorf("cluster = %t: %s", isCluster, got)
			}
		})
	}
}

// Messages that clients publish on Sentinel channels are dropped, because libraries would connect to the address in them.
func TestClientsCannotForgeSentinelMessages(t *testing.T) {
	onRadio(t, 1<<20, func(t *testing.T, cfg *config.Config, s *server.Server) {
		awaitReady(t, s)
		c := dial(t, cfg)
		c.expect("psubscribe *\r\n", "*3", "$10", "psubscribe", "$1", "*", ":1")
		repliesTo(t, cfg, "publish +switch-master x", "publish +sentinel x", "publish +reboot x", "publish +1 y")
		c.expect("", "*4", "$8", "pmessage", "$1", "*", "$2", "+1", "$1", "y")
	})
}

func TestMovableKeys(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		second := func(c server.Command) []string { return []string{c.Arg(1)} }
		_, cfg := open(t, func() server.Service { return server.RESP(new(counter), server.Write("size of", -2).KeysBy(second)) }, "")
		c := dial(t, cfg)
		c.expect("command getkeys size of a b\r\n", "*1", "$1", "b")
		c.expect("command getkeys size of a\r\n", "-ERR The command has no key arguments") // second has panicked
		if got := repliesTo(t, cfg, "command info size"); !strings.Contains(got, "+movablekeys") {
			t.Error(got)
		}
	})
}

// TestLargePipelineSentBeforeReading sends more than the network buffers in either direction before it reads, as redis-py does.
func TestLargePipelineSentBeforeReading(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg, _ := openWithAuth(t, counterService)
		const count = 2000
		c, word := dial(t, cfg), strings.Repeat("x", 8<<10)
		c.send("auth web \"pass of web\"\r\n" + strings.Repeat(fmt.Sprintf("*2\r\n$4\r\nping\r\n$%d\r\n%s\r\n", len(word), word), count))
		c.expect("", "+OK")
		for range count {
			c.expect("", fmt.Sprint("$", len(word)), word)
		}
	})
}
