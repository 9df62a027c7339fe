package recipes_test

import (
	"testing"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/examples/recipes"
)

func TestRunJob(t *testing.T) {
	bucket := archive.Dir(t.TempDir())
	for want := int64(1); want <= 3; want++ {
		var runs int64
		err := recipes.RunJob(t.TempDir(), bucket, func(db *replkv.DB) (err error) {
			runs, err = db.Add(t.Context(), "runs", 1)
			return err
		})
		if err != nil || runs != want {
			t.Fatalf("the job has counted %d runs and returned %v, want %d and nil", runs, err, want)
		}
	}
}
