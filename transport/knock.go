package transport

import (
	"context"
	"errors"
)

// Knock performs a handshake with a node that is not a peer, and hangs up. That node learns this node's
// address, dials it, and is told why it is refused. So a removed node finds out about its removal, even if it
// has forgotten it.
func (t *Transport) Knock(ctx context.Context, id uint64, address string) error {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := t.dial(ctx, address, id)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	_, err = t.greet(conn, id, laneUrgent)
	return errors.Join(err, conn.Close())
}
