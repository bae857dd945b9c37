package statemachine

import "github.com/connectraft/connect/internal/value"

// This check is in a test file, so that other builds need not instantiate the containers.
var _ = []value.Container{(*Map[string, int])(nil), (*Outbox[int])(nil), (*Timers[string])(nil), (*Feed[int])(nil)}
