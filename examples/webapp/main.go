// Command webapp is a web application with logins and a scheduled job, whose replicas need no
// Redis. Run it three times, with the same list of members and the same REPLKV_SECRET:
//
//	webapp -id a -http 127.0.0.1:8001 -peers a=127.0.0.1:7001,b=127.0.0.1:7002,c=127.0.0.1:7003
//
// It checks no password: POST /login?user=ann logs anyone in.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/alexedwards/scs/v2"
	"github.com/go-co-op/gocron/v2"

	"github.com/replkv/replkv"
	replkvgocron "github.com/replkv/replkv/contrib/gocron"
	replkvscs "github.com/replkv/replkv/contrib/scs"
)

func main() {
	id := flag.String("id", "", "this replica's `name` in -peers")
	peers := flag.String("peers", "", "`list` of all replicas")
	addr := flag.String("http", "127.0.0.1:8080", "`address` for browsers")
	flag.Parse()
	web, err := net.Listen("tcp", *addr)
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	cfg := replkv.Config{Dir: "data-" + *id, ID: *id, Peers: *peers, Voters: 3, Secret: os.Getenv("REPLKV_SECRET"), Logger: slog.Default()}
	if err := run(ctx, cfg, web, func() { log.Print("the job runs on this replica") }); err != nil {
		log.Fatal(err)
	}
}

// run serves until ctx is done. job runs every two seconds, on one of the replicas.
func run(ctx context.Context, cfg replkv.Config, web net.Listener, job func()) error {
	db, err := replkv.Open(cfg)
	if err != nil {
		return err
	}
	defer db.Close()

	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(replkvgocron.NewLocker(replkv.SubStore(db, "cron/"), time.Second)))
	if err != nil {
		return err
	}
	if _, err := scheduler.NewJob(gocron.CronJob("*/2 * * * * *", true), gocron.NewTask(job), gocron.WithName("report")); err != nil {
		return errors.Join(err, scheduler.Shutdown())
	}
	scheduler.Start()

	server, failed := &http.Server{Handler: pages(db), ReadHeaderTimeout: 10 * time.Second}, make(chan error, 1)
	go func() { failed <- server.Serve(web) }()
	select {
	case <-ctx.Done():
	case <-db.Done():
		err = db.Err()
	case err = <-failed:
	}
	finish, cancelFinish := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancelFinish()
	err = errors.Join(err, server.Shutdown(finish), scheduler.Shutdown())
	leave, cancel := context.WithTimeout(context.Background(), 25*time.Second)
	defer cancel()
	return errors.Join(err, db.Shutdown(leave)) // the store last, because the others use it
}

func pages(db *replkv.DB) http.Handler {
	sessions := scs.New()
	sessions.Store, sessions.HashTokenInStore = replkvscs.New(replkv.Sub(db, "sessions/")), true

	mux := http.NewServeMux()
	mux.Handle("GET /readyz", db.HealthHandler())
	mux.HandleFunc("POST /login", func(w http.ResponseWriter, r *http.Request) {
		if err := sessions.RenewToken(r.Context()); err != nil {
			http.Error(w, "try again", replkv.HTTPStatus(err))
			return
		}
		sessions.Put(r.Context(), "user", r.FormValue("user"))
	})
	mux.HandleFunc("POST /logout", func(w http.ResponseWriter, r *http.Request) {
		if err := sessions.Destroy(r.Context()); err != nil {
			http.Error(w, "try again", replkv.HTTPStatus(err))
		}
	})
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if user := sessions.GetString(r.Context(), "user"); user != "" {
			fmt.Fprintln(w, "hello", user)
		} else {
			http.Error(w, "not logged in", http.StatusUnauthorized)
		}
	})
	return sessions.LoadAndSave(mux)
}
