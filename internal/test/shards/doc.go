// Package shards tests sharded clusters of in-process servers, in virtual time. It has no code besides its tests.
package shards
