package main

import (
	"path/filepath"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/fixture"
)

// write.sh leaves this file out for commits that have no archives.
func init() { kinds["archive"] = archived }

// archived has the first writes in a base, and the later ones in chunks.
func archived(work, out string) fixture.Manifest {
	check(prepared(replkv.Config{Dir: work}, firstWrites).Close())
	db := ready(open(replkv.Config{Dir: work, Archive: archive.Config{Bucket: archive.Dir(filepath.Join(out, "archive"))}}))
	for db.Status().Archive.Base.Revision == 0 {
		check(ctx.Err())
		time.Sleep(10 * time.Millisecond)
	}
	laterWrites(db)
	m := must(fixture.Describe(ctx, db))
	check(db.Shutdown(ctx))
	return m
}
