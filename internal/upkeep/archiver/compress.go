package archiver

import (
	"bufio"
	"bytes"
	"context"
	"io"

	"github.com/klauspost/compress/zstd"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
)

// zstdWindowBytes is the size of the compression window, which limits the memory that compression
// uses.
const zstdWindowBytes = 1 << 20

// layoutFor returns the version that a timeline's owner record must have before an object of this
// data format is uploaded.
func layoutFor(format kv.Format) int {
	if format >= command.Format3 {
		return catalog.CompressedLayout
	}
	return catalog.PlainLayout
}

// compressor compresses one object at a time with zstd. Its zero value is ready for use.
type compressor struct{ zstd *zstd.Encoder }

// compress calls write with a writer that compresses to w. If the data format of o predates
// compression, write gets w itself.
func (e *compressor) compress(w io.Writer, o *catalog.Object, write func(io.Writer) error) (err error) {
	if layoutFor(o.Format) < catalog.CompressedLayout {
		return write(w)
	}
	if e.zstd == nil {
		e.zstd, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(zstdWindowBytes))
		if err != nil {
			return err
		}
	}
	e.zstd.Reset(w)
	if err := write(struct{ io.Writer }{e.zstd}); err != nil { // hide the encoder's ReadFrom, which would end the zstd frame
		return err
	}
	return e.zstd.Close()
}

var zstdMagic = []byte{0x28, 0xb5, 0x2f, 0xfd}

// Decompress returns the content of r, which may or may not be compressed. If it is not, and r can
// seek, the result is r.
func Decompress(r io.Reader) (io.Reader, error) {
	magic := make([]byte, len(zstdMagic))
	n, err := io.ReadFull(r, magic)
	if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
		return nil, err
	}
	whole := io.MultiReader(bytes.NewReader(magic[:n]), r)
	if bytes.Equal(magic, zstdMagic) {
		// With this concurrency, the decoder has no goroutines, and need not be closed.
		d, err := zstd.NewReader(bufio.NewReader(whole), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(8*zstdWindowBytes))
		return struct{ io.Reader }{d}, err
	}
	if s, ok := r.(io.Seeker); ok {
		if _, err := s.Seek(int64(-n), io.SeekCurrent); err == nil {
			return r, nil
		}
	}
	return whole, nil
}

// raiseLayoutVersion stores the owner record own with a higher version if the object o needs one.
// The leader's next step does so too, but the cluster's data format may have been upgraded since
// its last step.
func (u *Uploader) raiseLayoutVersion(ctx context.Context, own *catalog.OwnerRecord, o *catalog.Object) error {
	raised := *own
	if raised.Version = layoutFor(o.Format); raised.Version <= own.Version {
		return nil
	}
	return putOwnerRecord(ctx, u.bucket, &raised)
}
