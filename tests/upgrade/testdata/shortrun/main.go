// Command shortrun is a job without a disk, which adds one key in each run. Its arguments are the
// archive, its retention, and the number of earlier runs. It fails unless it finds all their keys.
package main

import (
	"context"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	retention, err := time.ParseDuration(os.Args[2])
	check(err)
	db, err := replkv.Open(replkv.Config{Dir: "data",
		Archive: archive.Config{Bucket: archive.Dir(os.Args[1]), Retention: retention, RestoreEmpty: true}})
	check(err)
	earlier := os.Args[3]
	found, err := db.Count(ctx, replkv.Prefix("runs/"))
	check(err)
	if strconv.FormatInt(found, 10) != earlier {
		log.Fatalf("found the keys of %d runs, want %s", found, earlier)
	}
	_, err = db.Set(ctx, "runs/"+earlier, nil)
	check(err)
	check(db.Shutdown(ctx))
}
