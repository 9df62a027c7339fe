package disk

import (
	"context"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// NeededBy returns a function that reports whether a copy of db needs a file from its directory. The
// database must be read-only.
//
// A crash during a flush or a compaction leaves unfinished tables and blob files. They would fail
// Verify, but they contain nothing that the database uses.
func NeededBy(db *pebble.DB) func(name string) bool {
	used := map[string]bool{}
	v := db.DebugCurrentVersion() // Pebble has no other list of the blob files
	for _, level := range v.Levels {
		for t := range level.All() {
			used[t.TableBacking.DiskFileNum.String()+".sst"] = true
		}
	}
	for b := range v.BlobFiles.All() {
		used[b.Physical.FileNum.String()+".blob"] = true
	}
	return func(name string) bool { return used[name] || !isTable(name) && name != "LOCK" }
}

// Verify verifies the checksums of all blocks in a table or blob file. It does not check other
// files, because the engine reads them completely when it opens them.
func Verify(fs vfs.FS, name string) error {
	if !isTable(name) {
		return nil
	}
	f, err := fs.Open(name)
	if err != nil {
		return err
	}
	r, err := sstable.NewSimpleReadable(WithBlockSums(f))
	if err != nil {
		f.Close()
		return err
	}
	defer r.Close()
	if isValues(name) {
		return verifyValues(r)
	}
	t, err := sstable.NewReader(context.Background(), r, sstable.ReaderOptions{})
	if err != nil {
		return err
	}
	return t.ValidateBlockChecksums()
}

// VerifyOnDisk is like Verify. On Linux, it reads the file from the disk even if it is cached.
func VerifyOnDisk(fs vfs.FS, name string) error {
	f, err := OpenUncached(fs, name)
	if err != nil {
		return err
	}
	f.Close()
	return Verify(fs, name)
}

// OpenUncached opens a file for reading. On Linux, it first drops what is cached of it and already on the disk.
func OpenUncached(fs vfs.FS, name string) (vfs.File, error) {
	f, err := fs.Open(name)
	if err == nil && f.Fd() != vfs.InvalidFd { // a real file
		uncache(name)
	}
	return f, err
}

// verifyValues reads all blocks in a blob file. Pebble has no function for this.
func verifyValues(r objstorage.Readable) error {
	ctx := context.Background()
	f, err := blob.NewFileReader(ctx, r, blob.FileReaderOptions{})
	if err != nil {
		return err
	}
	index, err := f.ReadIndexBlock(ctx, block.NoReadEnv, nil)
	if err != nil {
		return err
	}
	defer index.Release()
	var d colblk.BlockDecoder
	d.Init(index.BlockData(), 4) // skip the number of virtual blocks
	n := d.Rows()
	offsets := colblk.DecodeColumn(&d, 1, n+1, colblk.DataTypeUint, colblk.DecodeUnsafeUints)
	for i := range n {
		at := offsets.At(i)
		b, err := f.ReadValueBlock(ctx, block.NoReadEnv, nil, block.Handle{Offset: at, Length: offsets.At(i+1) - at - block.TrailerLen})
		if err != nil {
			return err
		}
		b.Release()
	}
	return nil
}
