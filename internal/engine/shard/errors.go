package shard

import (
	"errors"
	"fmt"
)

// ErrNotOwner is the error with which a shard's leader rejects a forwarded command for a key of another shard.
var ErrNotOwner = errors.New("shard: the key belongs to another shard")

// ErrFatalRead is the error of the read that caused a replica to fail. It is final, because a retry could stop the next replica.
var ErrFatalRead = errors.New("node: the read stopped a replica")

// ErrResponseTooLarge is the error of a forwarded read whose response exceeds the limit of a reply between nodes.
var ErrResponseTooLarge = errors.New("shard: the response is too large to forward")

// Clients parse the numbers in these two rejections, so the prefixes are part of the protocol.
const (
	wrongShardPrefix = "WRONGSHARD group %d "
	allShardsPrefix  = "ALLSHARDS %d "
)

// WrongShard returns the rejection, in RESP form, of a command that was sent to a group that does not own its key.
func WrongShard(owner uint64) error {
	return fmt.Errorf(wrongShardPrefix+"owns this key; not applied, send the command to that group", owner)
}

// ParseWrongShard returns the group in the text of a WrongShard error. ok is false for any other text.
func ParseWrongShard(text string) (owner uint64, ok bool) {
	_, err := fmt.Sscanf(text, wrongShardPrefix, &owner)
	return owner, err == nil && IsGroup(owner, CountMax)
}

// AllShards returns the rejection, in RESP form, of an AllShards read that names no shard.
func AllShards(count int, name string) error {
	return fmt.Errorf(allShardsPrefix+"shards answer '%s' separately, so it cannot be called or watched as one read; not applied, "+
		"use Each in Go or a plain HTTP request, or select one shard's group", count, name)
}

// ParseAllShards returns the number of shards in the text of an AllShards error. ok is false for any other text.
func ParseAllShards(text string) (count int, ok bool) {
	_, err := fmt.Sscanf(text, allShardsPrefix, &count)
	return count, err == nil && count > 0 && count <= CountMax
}
