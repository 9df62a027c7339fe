package service

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"

	"github.com/replkv/replkv/internal/base/wait"
)

const (
	// backupPartBytes is the maximum size of one part of a backup.
	backupPartBytes = 1 << 20
	// maxStall is how long a client may go without reading anything while it is being sent a backup or
	// a list of leases. During a backup, the member has to keep files that compactions have already
	// replaced.
	maxStall = time.Minute
)

var errStalled = fmt.Errorf("%w: the client has not read anything for %v", context.DeadlineExceeded, maxStall)

// whileRead runs send until send returns or the client stops reading. send must call sent after
// each message.
func whileRead(ctx context.Context, send func(ctx context.Context, sent func()) error) error {
	return wait.UnlessStalled(ctx, maxStall, errStalled, send)
}

// Backup sends the data that the backend writes.
func (s *clusterServer) Backup(req *replkvv1.BackupRequest, stream grpc.ServerStreamingServer[replkvv1.BackupResponse]) error {
	opts, err := readOptions(req.GetRead())
	if err != nil {
		return notDone("Backup", err)
	}
	err = whileRead(stream.Context(), func(ctx context.Context, sent func()) error {
		return s.b.Backup(ctx, &backupWriter{stream, sent}, opts...)
	})
	if err != nil {
		return notDone("Backup", err)
	}
	return nil
}

type backupWriter struct {
	stream grpc.ServerStreamingServer[replkvv1.BackupResponse]
	sent   func()
}

func (w *backupWriter) Write(p []byte) (n int, err error) {
	for n < len(p) {
		part := p[n:min(len(p), n+backupPartBytes)]
		if err := w.stream.Send(&replkvv1.BackupResponse{Data: part}); err != nil {
			return n, err
		}
		w.sent()
		n += len(part)
	}
	return n, nil
}
