package replicaid

import (
	"context"
	"log/slog"
)

// Logger returns a logger that replaces a replica ID with its member ID, in the attributes that name a
// node.
func Logger(l *slog.Logger) *slog.Logger { return slog.New(handler{l.Handler()}) }

type handler struct{ slog.Handler }

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	plain := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	r.Attrs(func(a slog.Attr) bool {
		switch a.Key {
		case "node", "member", "peer", "leader", "follower", "from", "to", "by", "via":
			if a.Value.Kind() == slog.KindUint64 {
				a.Value = slog.Uint64Value(Member(a.Value.Uint64()))
			}
		}
		plain.AddAttrs(a)
		return true
	})
	return h.Handler.Handle(ctx, plain)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs)}
}
func (h handler) WithGroup(name string) slog.Handler { return handler{h.Handler.WithGroup(name)} }
