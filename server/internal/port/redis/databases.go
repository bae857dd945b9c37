package redis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/port/redis/databases"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/server/internal/request/metrics"
)

// This file supports services in which SELECT addresses both databases and groups; see package databases. Each command carries the
// selected number, and the state machine resolves it at apply time.

func (t builtinTable) addPartDB() {
	t["partdb"] = &builtin{declare("partdb", 2, "0|1",
		"Enables numbered databases (SELECT) on a cluster created without them. Existing keys go to the given database."), handlePartDB, true}
}

// resolveNumber resolves a SELECT argument that may be a database or a group.
func (c *connection) resolveNumber(number uint64) (group *node.Group, database uint64, errText string) {
	b := c.backend
	if number <= 1 {
		return b.DefaultGroup, number, ""
	}
	if b.Group(number) == nil && !c.databases.Has(number) {
		if err := c.refreshDatabases(); err != nil {
			c.closing = true // pipelined commands would run against the previous selection
			return nil, 0, err.Error()
		}
	}
	if group = b.Group(number); group != nil {
		return group, 0, ""
	}
	if c.databases.Has(number) {
		return b.DefaultGroup, number, ""
	}
	c.mayProxy = true
	if errText = backend.NoGroup(number); !slices.Contains(private.Of(b.Node).KnownGroups(), number) {
		errText += ". To use this number as a database, an operator must run PARTDB"
	}
	return nil, 0, errText
}

// refreshDatabases reads the set of database numbers from group 1. The error is in RESP form.
func (c *connection) refreshDatabases() error {
	set, err := c.layout.Current(c.timeout.Context())
	if err != nil {
		return c.failure(err, commands.Read)
	}
	c.databases = set
	return nil
}

// awaitLayout blocks a write until the initial database layout is determined. The error is in RESP form.
func (c *connection) awaitLayout(spec *commands.Spec) error {
	ctx, cancel := context.WithCancel(c.timeout.Context())
	defer cancel()
	if c.isLate { // the commands of a batch share one timeout
		cancel()
	}
	if err := c.backend.AwaitDatabaseLayout(ctx, c.client.group, spec.Kind); err != nil {
		c.isLate = true
		return c.failure(err, spec.Kind)
	}
	return nil
}

// databaseVersions returns the qualified names and the versions of keys in the selected database.
func (c *connection) databaseVersions(keys []string) (names []string, v versions, err error) {
	database := c.client.database
	if !c.databases.IsSplit() {
		// Unqualified names are valid only if the keyspace is still unsplit after the read.
		v, err = c.versions(keys)
		if err != nil || !slices.ContainsFunc(keys, func(key string) bool { return !databases.IsUnqualified(database, key) }) {
			return keys, v, err
		}
		if err = c.refreshDatabases(); err != nil || !c.databases.IsSplit() {
			return keys, v, err
		}
	}
	for _, key := range keys {
		names = append(names, c.databases.Name(database, key))
	}
	v, err = c.versions(names)
	return names, v, err
}

func (c *connection) databaseCount() int {
	if k := c.layout; k != nil && k.Local(c.timeout.Context()).IsSplit() {
		return k.Count()
	}
	return max(c.backend.Databases, 1)
}

func handlePartDB(c *connection, dst []byte, argv [][]byte) []byte {
	c.awaitReplies()
	target, err := c.checkPartDB(string(argv[1]))
	if err != nil {
		return resp.AppendError(dst, err.Error())
	}
	k := c.layout
	c.backend.Logger.Info("splitting the keyspace into numbered databases (PARTDB)", "keeper", target, "from", c.conn.RemoteAddr())
	before, after, err := k.Split(c.timeout.Context(), target)
	if err != nil {
		return resp.AppendError(dst, c.failure(err, commands.Write).Error())
	}
	text := fmt.Sprintf("OK the databases are now separate: the keys are in database %d, and database %d is empty", target, 1-target)
	if before.IsSplit() {
		text = "OK the databases were already separate: no keys were moved"
	}
	if after.Len() < k.Count() {
		text += ". These numbers select groups:"
		for number := range uint64(k.Count()) {
			if !after.Has(number) {
				text += " " + strconv.FormatUint(number, 10)
			}
		}
	}
	return resp.AppendSimple(dst, text)
}

// checkPartDB validates PARTDB and returns its argument. The error is in RESP form.
func (c *connection) checkPartDB(arg string) (target uint64, err error) {
	if g, grant := c.backend.Auth, &c.client.grant; g.Role(grant) < access.Admin {
		g.Deny(metrics.PortClient, c.conn.RemoteAddr(), grant.User(), metrics.DeniedRole)
		return 0, fmt.Errorf("NOPERM User %s has no permissions to run the 'partdb' command", grant.User())
	}
	if target, err = strconv.ParseUint(arg, 10, 1); err != nil {
		return 0, errors.New("ERR want 0 or 1: the database that receives the existing keys")
	}
	if err = c.backend.CheckFeature(databases.Feature, "separate databases"); err != nil {
		return 0, err
	}
	if unknown := private.Of(c.backend.Node).PeersWithoutCommand(databases.Feature); len(unknown) > 0 { // this step cannot be undone
		return 0, fmt.Errorf("UPGRADING node %d has not reported its version; not applied, "+
			"start that node with the new binary or remove it", unknown[0])
	}
	return target, nil
}
