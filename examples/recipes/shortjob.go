package recipes

import (
	"context"
	"errors"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
)

// RunJob calls work with a store whose directory need not outlast the process. If it returns nil,
// the archive has all writes.
func RunJob(dir string, bucket archive.Bucket, work func(*replkv.DB) error) error {
	db, err := replkv.Open(replkv.Config{Dir: dir, Archive: archive.Config{Bucket: bucket, RestoreEmpty: true}})
	if err != nil {
		return err
	}
	err = work(db)
	ctx, cancel := context.WithTimeout(context.Background(), 25*time.Second)
	defer cancel()
	return errors.Join(err, db.Shutdown(ctx))
}
