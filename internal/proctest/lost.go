package proctest

import (
	"net/http"
	"os"
	"regexp"
)

var (
	registered = regexp.MustCompile(`"incarnation":[1-9]`)
	replace    = regexp.MustCompile("connect (member replace [0-9]+=[0-9.:]+ --admin [0-9.:]+)")
)

// LoseDirectory kills a node, removes its data directory and starts it again. It returns the command, without the name of
// the program, with which the node says that it can be replaced. asked is another node.
func (c *Cluster) LoseDirectory(o *Operator, lost, asked *Node) (command string) {
	c.t.Helper()
	c.Await("the cluster knows the directories", func() bool {
		_, said := o.Try("member list --json --admin", asked.Admin)
		return len(registered.FindAllString(said, -1)) == len(c.Nodes)
	})
	c.Kill(lost)
	if err := os.RemoveAll(lost.Dir); err != nil {
		c.t.Fatal(err)
	}
	c.Start(lost)
	c.Await("/readyz names the command", func() bool {
		code, body := lost.Get("/readyz")
		if found := replace.FindSubmatch(body); code == http.StatusServiceUnavailable && found != nil {
			command = string(found[1])
		}
		return command != ""
	})
	return command
}
