// Command notes is the web service of docs/tutorial.md.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
)

func main() {
	id := flag.String("id", "a", "name of this member")
	peers := flag.String("peers", "", "all members of the cluster")
	addr := flag.String("http", "127.0.0.1:8001", "address of the web service")
	flag.Parse()

	cfg := replkv.Config{Dir: "data/" + *id, ID: *id, Logger: slog.Default()}
	if *peers != "" {
		cfg.Peers = *peers
		cfg.Voters = 3
		cfg.Secret = os.Getenv("REPLKV_SECRET")
	}
	db, err := replkv.Open(cfg)
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := db.Ready(ctx); err != nil { // waits for the other members
		log.Fatal(err)
	}
	go watch(ctx, db)
	var sweeping sync.WaitGroup
	sweeping.Go(func() { sweep(ctx, db, *id) })
	web := &http.Server{Addr: *addr, Handler: routes(db)}
	failed := make(chan error, 1)
	go func() { failed <- web.ListenAndServe() }()

	select {
	case <-db.Done(): // for example after a disk error
		log.Fatal(db.Err())
	case err := <-failed:
		log.Fatal(err)
	case <-ctx.Done():
	}
	finish, cancelFinish := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancelFinish()
	if err := web.Shutdown(finish); err != nil { // first, because its handlers use the store
		log.Print(err)
	}
	sweeping.Wait() // without its Release, the next holder would wait for the TTL
	leave, cancel := context.WithTimeout(context.Background(), 25*time.Second)
	defer cancel()
	if err := db.Shutdown(leave); err != nil {
		log.Print(err)
	}
}

func routes(db *replkv.DB) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /notes/{name}", func(w http.ResponseWriter, r *http.Request) {
		text, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
		if err == nil {
			_, err = db.Set(r.Context(), "notes/"+r.PathValue("name"), text)
		}
		if err != nil {
			http.Error(w, err.Error(), replkv.HTTPStatus(err))
		}
	})
	mux.HandleFunc("GET /notes", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		for item, err := range db.Scan(r.Context(), replkv.Prefix("notes/")) {
			if err != nil {
				http.Error(w, err.Error(), replkv.HTTPStatus(err))
				return
			}
			fmt.Fprintf(w, "%s: %s\n", item.Key, item.Value)
		}
	})
	return mux
}

// watch logs each change, through whichever member it was made.
func watch(ctx context.Context, db *replkv.DB) {
	for change, err := range db.Watch(ctx, replkv.Prefix("notes/")) {
		if err != nil {
			log.Print(err)
			return
		}
		for _, e := range change.Events {
			log.Printf("revision %d: %v %q", change.Revision, e.Kind, e.Item.Key)
		}
	}
}

// sweep stands for work that only one member may do at a time.
func sweep(ctx context.Context, db *replkv.DB, id string) {
	for ctx.Err() == nil {
		lock, err := concurrency.Acquire(ctx, db, "locks/sweeper", concurrency.LockConfig{TTL: 5 * time.Second})
		if err != nil {
			time.Sleep(100 * time.Millisecond)
			continue
		}
		log.Printf("%s is the sweeper", id)
		select {
		case <-lock.Done(): // this member is cut off, and must stop the work
		case <-ctx.Done():
		}
		lock.Release(context.WithoutCancel(ctx))
	}
}
