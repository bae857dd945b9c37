package redis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/internal/state/txn"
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

// selector resolves the numbers of SELECT, and the names of keys in the selected database. It does not change the selection.
type selector struct {
	*link
	databases databases.Set // as of the last time that the connection had to ask
}

// parseSelect returns the group and database that an argument of SELECT names, or an error in RESP form.
func (s *selector) parseSelect(index []byte) (group *node.Group, database uint64, errText string) {
	id, err := strconv.ParseUint(string(index), 10, 64)
	if databases := s.backend.Databases; databases > 0 {
		switch {
		case err != nil:
			return nil, 0, "ERR invalid DB index"
		case id >= uint64(databases):
			return nil, 0, commands.NoDatabase
		}
		return s.client.group, id, ""
	}
	if err != nil {
		return nil, 0, "ERR invalid DB index: want a group ID"
	}
	if k := s.layout; k != nil && id < uint64(k.Count()) {
		return s.resolveNumber(id)
	}
	if group = s.backend.Group(id); group == nil {
		s.mayProxy = true
		return nil, 0, backend.NoGroup(id)
	}
	return group, 0, ""
}

// resolveNumber resolves a SELECT argument that may be a database or a group.
func (s *selector) resolveNumber(number uint64) (group *node.Group, database uint64, errText string) {
	b := s.backend
	if number <= 1 {
		return b.DefaultGroup, number, ""
	}
	if b.Group(number) == nil && !s.databases.Has(number) {
		if err := s.refreshDatabases(); err != nil {
			s.closing = true // pipelined commands would run against the previous selection
			return nil, 0, err.Error()
		}
	}
	if group = b.Group(number); group != nil {
		return group, 0, ""
	}
	if s.databases.Has(number) {
		return b.DefaultGroup, number, ""
	}
	s.mayProxy = true
	if errText = backend.NoGroup(number); !slices.Contains(private.Of(b.Node).KnownGroups(), number) {
		errText += ". To use this number as a database, an operator must run PARTDB"
	}
	return nil, 0, errText
}

// refreshDatabases reads the set of database numbers from group 1. The error is in RESP form.
func (s *selector) refreshDatabases() error {
	set, err := s.layout.Current(s.timeout.Context())
	if err != nil {
		return s.failure(err, commands.Read)
	}
	s.databases = set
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
func (s *selector) databaseVersions(keys []string) (names []string, v versions, err error) {
	if s.layout == nil || s.client.group != s.backend.DefaultGroup {
		v, err = s.versions(keys)
		return keys, v, err
	}
	database := s.client.database
	if !s.databases.IsSplit() {
		// Unqualified names are valid only if the keyspace is still unsplit after the read.
		v, err = s.versions(keys)
		if err != nil || !slices.ContainsFunc(keys, func(key string) bool { return !databases.IsUnqualified(database, key) }) {
			return keys, v, err
		}
		if err = s.refreshDatabases(); err != nil || !s.databases.IsSplit() {
			return keys, v, err
		}
	}
	for _, key := range keys {
		names = append(names, s.databases.Name(database, key))
	}
	v, err = s.versions(names)
	return names, v, err
}

// versions has the versions of some keys at an index of the log.
type versions struct {
	numbers []uint64 // nil = the service does not tell them
	index   uint64
}

// versions reads the versions of keys in the chosen group. The error is in RESP form.
func (s *selector) versions(names []string) (versions, error) {
	ctx, cancel := context.WithTimeout(context.Background(), s.backend.ShortTimeout)
	defer cancel()
	result, err := s.client.group.Read(ctx, txn.AppendVersionsOf(nil, names), node.Linearizable)
	if err != nil {
		return versions{}, errors.New(s.backend.Failure(err, commands.Read).Text)
	}
	numbers, err := txn.ParseVersions(result.Answer, len(names))
	if err != nil {
		return versions{}, errors.New(commands.ErrorText(err))
	}
	return versions{numbers, result.Index}, nil
}

func (p *Protocol) databaseCount() int {
	if k := p.layout; k != nil && k.Local(p.timeout.Context()).IsSplit() {
		return k.Count()
	}
	return max(p.backend.Databases, 1)
}

func handlePartDB(c *connection, dst []byte, argv [][]byte) []byte {
	c.pipeline.awaitReplies()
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
