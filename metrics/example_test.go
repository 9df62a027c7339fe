package metrics_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/metrics"
	"github.com/replkv/replkv/queue"
)

func ExampleNewQueueCollector() {
	dir, err := os.MkdirTemp("", "replkv")
	if err != nil {
		log.Panic(err)
	}
	defer os.RemoveAll(dir)
	db, err := replkv.Open(replkv.Config{Dir: dir})
	if err != nil {
		log.Panic(err)
	}
	defer db.Close()
	if err := db.Ready(context.Background()); err != nil {
		log.Panic(err)
	}
	registry := prometheus.NewRegistry()

	mails := queue.Queue[string]{Store: db, Prefix: "mails/"}
	registry.MustRegister(metrics.NewQueueCollector(mails, nil))

	families, err := registry.Gather()
	if err != nil {
		log.Panic(err)
	}
	for _, family := range families {
		fmt.Println(family.GetName())
	}
	// Output:
	// replkv_queue_backlog_age_seconds
	// replkv_queue_group_backlog_age_seconds
	// replkv_queue_jobs
	// replkv_queue_running_age_seconds
}
