package wal

import "github.com/connectraft/connect/internal/system/private"

// These types hold the methods that only Connect's own packages call, through [private.Of].
type (
	access[V any] = private.Access[V]
	privateLog    Log
	privateGroup  Group
)

func (*privateLog) Wrap(l *Log) *privateLog       { return (*privateLog)(l) }
func (*privateGroup) Wrap(g *Group) *privateGroup { return (*privateGroup)(g) }

func (l *privateLog) public() *Log { return (*Log)(l) }
