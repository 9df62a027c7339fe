package replkvgocron_test

import (
	"log"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/replkv/replkv"
	replkvgocron "github.com/replkv/replkv/contrib/gocron"
)

func ExampleNewLocker() {
	db, err := replkv.Open(replkv.Config{Dir: "data"})
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	locker := replkvgocron.NewLocker(replkv.SubStore(db, "cron/"), 30*time.Second)
	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
	if err != nil {
		log.Fatal(err)
	}
	scheduler.Start()
	defer scheduler.Shutdown()
}
