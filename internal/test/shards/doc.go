// Package shards tests sharded clusters of in-process servers, in virtual time. It contains only tests.
package shards
