package adapter

import (
	"context"
	"net"
	"time"

	kine "github.com/k3s-io/kine/pkg/server"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
)

// etcdVersion is the version that kine reports. The API server uses it to decide whether it can request watch progress.
const etcdVersion = "3.6.11"

// Serve serves the etcd API until ctx is done. Idle watchers get a progress notification every progressInterval.
func Serve(ctx context.Context, listener net.Listener, backend kine.Backend, progressInterval time.Duration) error {
	s := grpc.NewServer(
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second}), // as in etcd
		grpc.NumStreamWorkers(256), // a new goroutine would grow its stack for each request
		// Adaptive flow control would add a ping to most requests.
		grpc.StaticStreamWindowSize(4<<20), grpc.StaticConnWindowSize(16<<20),
		grpc.StreamInterceptor(func(service any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
			return handle(service, &monotonicStream{ServerStream: stream})
		}))
	kine.New(backend, "http", progressInterval, etcdVersion).Register(s)
	defer context.AfterFunc(ctx, s.Stop)() // GracefulStop would wait for watches forever
	return s.Serve(listener)
}

// monotonicStream drops a requested progress notification that a newer response has overtaken. kine sends it from another
// goroutine, and a client that resumed from its revision would receive events again.
type monotonicStream struct {
	grpc.ServerStream
	revision int64
}

func (s *monotonicStream) SendMsg(message any) error {
	if r, ok := message.(*etcdserverpb.WatchResponse); ok && !r.Canceled {
		if isBroadcast := r.WatchId < 0; isBroadcast && r.Header.Revision < s.revision {
			return nil
		}
		s.revision = max(s.revision, r.Header.Revision)
	}
	return s.ServerStream.SendMsg(message)
}
