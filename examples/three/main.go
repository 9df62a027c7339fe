// Command three is the whole program for the README's cluster. Run it on three machines, with the
// same list of members and the same secret.
package main

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/replkv/replkv"
)

func main() {
	db, err := replkv.Open(replkv.Config{
		Dir:    "data",
		Peers:  "a=10.0.0.1:7000,b=10.0.0.2:7000,c=10.0.0.3:7000",
		Voters: 3,
		Secret: os.Getenv("REPLKV_SECRET"),
		Logger: slog.Default(),
	})
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := db.Ready(ctx); err != nil { // waits for the other machines
		log.Fatal(err)
	}
	starts, err := db.Add(ctx, "starts", 1)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("member %s is ready: start %d in this cluster\n", db.Status().ID, starts)

	select {
	case <-ctx.Done():
		leave, cancel := context.WithTimeout(context.Background(), 25*time.Second)
		defer cancel()
		if err := db.Shutdown(leave); err != nil { // hands its vote to a spare, if there is one
			log.Print(err)
		}
	case <-db.Done():
		log.Fatal(db.Err())
	}
}
