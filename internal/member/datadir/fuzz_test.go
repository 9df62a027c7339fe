package datadir

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

func goldenRecord() record {
	return record{cluster: [16]byte{1}, token: [16]byte{2}, incarnation: [16]byte{3}, begun: true, settled: true, since: 300, id: "m1",
		starts: []command.Start{{Number: 1, Boot: 77}, {Number: 2, Boot: 78}}}
}

// TestGoldenIdentity guards the encoding of the identity file. If it changed, existing directories
// could no longer be opened.
func TestGoldenIdentity(t *testing.T) {
	golden := goldenRecord()
	if got := hex.EncodeToString(golden.append(nil)); got != goldenIdentity {
		t.Errorf("the identity is encoded as\n%s, want\n%s", got, goldenIdentity)
	}
}

const goldenIdentity = "7265706c6b7649310103000100000000000000000000000000000002000000000000000000000000000000030000000000000000000000000000002c010000000000000201000000000000004d0000000000000002000000000000004e00000000000000026d31ef83398d"

// FuzzIdentity decodes the input twice: as it is, and with a valid checksum. Encoding the decoded
// identity must reproduce the input, except for unknown flags.
func FuzzIdentity(f *testing.F) {
	golden := goldenRecord()
	b := golden.append(nil)
	f.Add(b)
	f.Add(b[:len(b)-4])
	f.Add((&record{}).append(nil))
	f.Fuzz(func(t *testing.T, in []byte) {
		sealed := binary.LittleEndian.AppendUint32(bytes.Clone(in), crc32.Checksum(in, crc32.MakeTable(crc32.Castagnoli)))
		for _, b := range [][]byte{in, sealed} {
			d, err := decodeRecord(b)
			if err != nil {
				if !errors.Is(err, kv.ErrCorrupt) && !errors.Is(err, kv.ErrFormatTooNew) {
					t.Fatalf("got %v, want ErrCorrupt or ErrFormatTooNew", err)
				}
				continue
			}
			out := d.append(nil)
			if back, err := decodeRecord(out); err != nil || !bytes.Equal(back.append(nil), out) || len(out) != len(b) {
				t.Fatalf("%x was encoded as %x, %v", b, out, err)
			}
		}
	})
}

// FuzzConfiguration checks that decoding a malformed configuration returns an error, where raft's
// own decoder would panic.
func FuzzConfiguration(f *testing.F) {
	f.Add(raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a:1"}, {ID: "b", Address: "b:1", Suffrage: raft.Nonvoter}}}))
	f.Add([]byte("\x81\xa7Servers\x91\x81\xa2ID\xdb\xff\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, in []byte) {
		c, err := DecodeConfiguration(in)
		if err != nil {
			if !errors.Is(err, kv.ErrCorrupt) {
				t.Fatal(err)
			}
			return
		}
		if back, err := DecodeConfiguration(raft.EncodeConfiguration(c)); err != nil || len(back.Servers) != len(c.Servers) {
			t.Fatalf("%+v was decoded as %+v, %v", c, back, err)
		}
	})
}
