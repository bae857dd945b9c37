package server_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// parrot echoes the kind, name and arguments of each command.
type parrot struct{ answering[server.Simple] }

func (parrot) Query(c server.Command) (server.Simple, error) { return describeCall("read", c), nil }
func (parrot) Apply(_ statemachine.Meta, c server.Command) (server.Simple, error) {
	return describeCall("write", c), nil
}

func describeCall(kind string, c server.Command) server.Simple {
	return server.Simple(kind + ":" + strings.ReplaceAll(c.Name(), " ", "/") + ":" + strings.Join(slices.Collect(c.Args()), ","))
}

func parrotService() server.Service {
	stores := func(c server.Command) bool {
		if c.Arg(1) == "panic" {
			panic("as asked")
		}
		return c.Arg(1) == "store"
	}
	return server.RESP(parrot{}, server.Write("job add", 3).Keys(2, 2, 1), server.Read("job list", -2),
		server.Read("sort", -2), server.Write("sort.store", -4).Extends("sort").When(stores),
		server.Read("size", -1), server.Write("size set", 3))
}

// One command name dispatches to reads and writes by subcommand or option, for both Redis clients and the Go client.
func TestSubcommandsAndOptions(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, cfg := open(t, parrotService, "")
		steps(t, cfg, []step{
			{"JOB Add x", "+write:job/add:x"},
			{"job list", "+read:job/list:"},
			{"job list a b", "+read:job/list:a,b"},
			{"job add", "-ERR wrong number of arguments for 'job|add' command"},
			{"job", "-ERR wrong number of arguments for 'job' command"},
			{"job ad x", "-ERR unknown subcommand 'ad' of 'job'"},
			{"size", "+read:size:"},
			{"size of", "+read:size:of"},
			{"size set 3", "+write:size/set:3"},
			{"sort k", "+read:sort:k"},
			{"sort k by w", "+read:sort:k,by,w"},
			{"sort k panic w", "+read:sort:k,panic,w"},
			{"sort k store d", "+write:sort.store:k,store,d"},
			{"multi", "+OK"},
			{"job add y", "+QUEUED"},
			{"job list", "+QUEUED"},
			{"exec", "*2 +write:job/add:y +read:job/list:"},
			{"command getkeys job add k", "*1 $1 k"},
		})
		c := openClient(t, s.ClientAddr().String())
		for _, test := range []struct{ words, want string }{
			{"job add x", "+write:job/add:x\r\n"},
			{"sort k store d", "+write:sort.store:k,store,d\r\n"},
			{"job add", "'job|add'"},
			{"job list", "wrong kind"},
			{"job ad x", "unknown subcommand"},
		} {
			words := strings.Fields(test.words)
			r, err := c.Write(t.Context(), client.Command(words[0], words[1:]...))
			if string(r.Answer) != test.want && (err == nil || !strings.Contains(err.Error(), test.want)) {
				t.Errorf("%s: %q, %v; want %q", test.words, r.Answer, err, test.want)
			}
		}
	})
}
