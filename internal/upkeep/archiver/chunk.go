package archiver

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

// A chunk has the following layout, with sizes in bytes. Each CRC-32C covers everything before it,
// apart from other checksums.
//
//	magic (8) | length of the name (2) | name | fingerprint of the entry before the first (8) | CRC-32C (4)
//	{ type (1) | term (8) | time (8) | length (4) | data | CRC-32C (4) } for each entry
const (
	chunkMagic       = "replkvC1"
	entryHeaderBytes = 21
	entryOverhead    = entryHeaderBytes + 4
	maxEntryBytes    = 64 << 20
	bufferBytes      = 256 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// logReader reads committed entries.
type logReader interface {
	GetLog(index uint64, l *raft.Log) error
}

// describeChunk returns the name and size of the chunk that holds the log entries after the object
// head, up to the state st. It reads the entries, because the name records their timestamps.
//
// The upload reads the entries a second time, so that no chunk has to be buffered.
func describeChunk(head *catalog.Object, st store.State, key catalog.EncryptionKeyID, log logReader) (*catalog.Object, error) {
	var entry raft.Log
	if err := log.GetLog(st.Index, &entry); err != nil {
		return nil, err
	}
	o := catalog.NewObject(head.Timeline, catalog.Chunk, key, st, &entry)
	o.FirstIndex = head.Index + 1
	for i, before := o.FirstIndex, head.At; i <= o.Index; i++ {
		if err := log.GetLog(i, &entry); err != nil {
			return nil, err
		}
		at := catalog.TimeOf(&entry)
		o.Earliest = min(o.Earliest, at)
		o.Latest = max(o.Latest, at)
		o.MaxClockStepBack = max(o.MaxClockStepBack, time.Duration(before-at))
		o.Size, before = o.Size+int64(len(entry.Data))+entryOverhead, at
	}
	o.Name = o.MakeName()
	return o, nil
}

// writeChunk encodes the log entries of the chunk o to w. previous is the fingerprint of the entry
// before them.
func writeChunk(w io.Writer, o *catalog.Object, previous uint64, log logReader) error {
	be, sum := binary.BigEndian, crc32.New(castagnoli)
	summed := io.MultiWriter(sum, w)
	write := func(head, data []byte) error {
		_, err1 := summed.Write(head)
		_, err2 := summed.Write(data)
		_, err3 := w.Write(sum.Sum(head[:0]))
		return errors.Join(err1, err2, err3)
	}
	head := be.AppendUint64(append(be.AppendUint16([]byte(chunkMagic), uint16(len(o.Name))), o.Name...), previous)
	err := write(head, nil)
	var l raft.Log
	for i := o.FirstIndex; i <= o.Index && err == nil; i++ {
		if err := log.GetLog(i, &l); err != nil {
			return err
		}
		head = be.AppendUint32(be.AppendUint64(be.AppendUint64(append(head[:0], byte(l.Type)), l.Term), uint64(catalog.TimeOf(&l))), uint32(len(l.Data)))
		err = write(head, l.Data)
	}
	return err
}

// chunkReader reads and verifies a chunk.
type chunkReader struct {
	previousFingerprint uint64 // of the log entry before the chunk's first

	o    *catalog.Object
	r    *bufio.Reader
	sum  uint32
	next uint64
}

func readChunk(r io.Reader, o *catalog.Object) (*chunkReader, error) {
	c := &chunkReader{o: o, r: bufio.NewReaderSize(r, int(min(4*o.Size, bufferBytes))), next: o.FirstIndex}
	head, err := c.read(len(chunkMagic) + 2)
	if err != nil {
		return nil, err
	}
	if string(head[:len(chunkMagic)]) != chunkMagic {
		return nil, fmt.Errorf("%w: it is not a part of a log", kv.ErrCorrupt)
	}
	n := int(binary.BigEndian.Uint16(head[len(chunkMagic):]))
	rest, err := c.readChecked(n + 8)
	if err != nil {
		return nil, err
	}
	if name := string(rest[:n]); name != o.Name {
		return nil, fmt.Errorf("%w: it has the content of %q", kv.ErrCorrupt, name)
	}
	c.previousFingerprint = binary.BigEndian.Uint64(rest[n:])
	return c, nil
}

func (c *chunkReader) read(n int) ([]byte, error) {
	b := make([]byte, n)
	if _, err := io.ReadFull(c.r, b); err == io.EOF {
		return nil, io.ErrUnexpectedEOF
	} else if err != nil {
		return nil, err
	}
	c.sum = crc32.Update(c.sum, castagnoli, b)
	return b, nil
}

// readChecked reads n bytes and the checksum after them.
func (c *chunkReader) readChecked(n int) ([]byte, error) {
	b, err := c.read(n)
	if err != nil {
		return nil, err
	}
	want := c.sum
	got, err := c.read(4)
	c.sum = want
	if err == nil && binary.BigEndian.Uint32(got) != want {
		err = fmt.Errorf("%w: checksum mismatch", kv.ErrCorrupt)
	}
	return b, err
}

// each calls fn with every entry, and checks that the chunk ends after the last one.
func (c *chunkReader) each(fn func(*raft.Log) error) error {
	be := binary.BigEndian
	for ; c.next <= c.o.Index; c.next++ {
		head, err := c.read(entryHeaderBytes)
		if err != nil {
			return err
		}
		n := be.Uint32(head[17:])
		if n > maxEntryBytes {
			return fmt.Errorf("%w: entry %d has a length of %d bytes", kv.ErrCorrupt, c.next, n)
		}
		l := &raft.Log{Index: c.next, Type: raft.LogType(head[0]), Term: be.Uint64(head[1:]), AppendedAt: catalog.UnixNanos(be.Uint64(head[9:])).Time()}
		if l.Data, err = c.readChecked(int(n)); err != nil {
			return err
		}
		if err := fn(l); err != nil {
			return err
		}
	}
	switch _, err := c.r.ReadByte(); err {
	case nil:
		return fmt.Errorf("%w: unexpected data after the last entry", kv.ErrCorrupt)
	case io.EOF:
		return nil
	default:
		return err
	}
}
