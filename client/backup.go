package client

import (
	"context"
	"fmt"
	"io"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
)

// Backup writes all data at one revision to w, in the format read by replkv.Restore and
// replkv.VerifyBackup. It includes everything that was acknowledged before the call or, with
// kv.Local, everything that the member has. Backup returns the number of bytes written.
//
// If an endpoint fails before it has sent the first byte, Backup tries another one. Any later error
// is final, and the data written to w is then unusable. If ctx has no deadline, the backup may take
// any amount of time, but each part must arrive within RequestTimeout. Errors from w are wrapped.
func (c *Client) Backup(ctx context.Context, w io.Writer, opts ...kv.ReadOption) (int64, error) {
	read, err := c.readToProto(ctx, readOptions(opts))
	if err != nil {
		return 0, err
	}
	s := newStream[replkvv1.BackupResponse](ctx, c, "Backup")
	defer s.close()
	written := int64(0)
	err = openStream(s, services.Backup, &replkvv1.BackupRequest{Read: read})
	for ; err == nil && s.msg != nil; err = s.next() {
		n, werr := w.Write(s.msg.GetData())
		if written += int64(n); werr != nil {
			return written, fmt.Errorf("client: Backup: %w", werr)
		}
	}
	return written, err
}
