// Package shards tests sharded clusters of in-process servers, in virtual time. It also runs the
// client histories of package historytest, with and without shards. It contains only tests.
package shards
