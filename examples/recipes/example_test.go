//go:build full

package recipes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/concurrency"
)

// check panics on errors to keep the examples short.
func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

// open returns a store with a single member, and a function that closes it.
func open() (db *replkv.DB, end func()) {
	dir, err := os.MkdirTemp("", "replkv-example-")
	check(err)
	db, err = replkv.Open(replkv.Config{Dir: dir})
	check(err)
	return db, func() { check(errors.Join(db.Close(), os.RemoveAll(dir))) }
}

func ExampleVisit() {
	db, end := open()
	defer end()
	ctx := context.Background()
	id, err := Login(ctx, db, "ann")
	check(err)
	s, err := Visit(ctx, db, id)
	check(err)
	fmt.Println(s.User)
	_, err = Visit(ctx, db, "forged")
	fmt.Println(err)
	// Output:
	// ann
	// not logged in
}

// The order is placed twice, but shipped once.
func ExampleShip() {
	db, end := open()
	defer end()
	ctx, stop := context.WithCancel(context.Background())
	for range 2 {
		check(Order(ctx, db, "17", "a book"))
	}
	ordered, err := db.Revision(ctx)
	check(err)
	ended := make(chan error)
	go func() {
		ended <- Ship(ctx, db, func(_ context.Context, _, order string) (string, error) { return "parcel for " + order, nil })
	}()
	for c, err := range db.Watch(ctx, replkv.Prefix("parcels/"), replkv.AfterRevision(ordered)) {
		check(err)
		fmt.Printf("%s\n", c.Events[0].Item.Value)
		break
	}
	stop()
	fmt.Println(<-ended)
	// Output:
	// parcel for 17
	// context canceled
}

func ExampleFollow() {
	db, end := open()
	defer end()
	ctx, cancel := context.WithCancel(context.Background())
	_, err := db.Set(ctx, "config/greeting", []byte(`"hello"`))
	check(err)
	dir, err := os.MkdirTemp("", "settings-")
	check(err)
	defer os.RemoveAll(dir)
	err = Follow(ctx, db, dir+"/settings", func(settings map[string]string) {
		fmt.Println(settings["greeting"])
		cancel()
	})
	fmt.Println(errors.Is(err, context.Canceled))
	// Output:
	// hello
	// true
}

func ExampleWeekly() {
	berlin, err := time.LoadLocation("Europe/Berlin")
	check(err)
	sundays := Weekly(time.Sunday, 2, 30, berlin)
	at := time.Date(2026, time.March, 20, 0, 0, 0, 0, time.UTC)
	for range 3 {
		at = sundays.Next(at)
		fmt.Println(at)
	}
	// Output:
	// 2026-03-22 02:30:00 +0100 CET
	// 2026-03-29 03:00:00 +0200 CEST
	// 2026-04-05 02:30:00 +0200 CEST
}

func ExampleOnce() {
	db, end := open()
	defer end()
	ctx := context.Background()
	due := time.Now().Truncate(time.Hour)
	for _, member := range []string{"a", "b"} { // here, one after the other
		s, err := concurrency.NewSession(ctx, db, 0)
		check(err)
		defer s.Close(context.Background()) // releases its locks, even if ctx is already done
		check(Once(ctx, db, s, "report", due, func(context.Context) error {
			fmt.Println("member", member, "writes the report")
			return nil
		}))
	}
	// Output: member a writes the report
}

func ExampleAllow() {
	db, end := open()
	defer end()
	for range 3 {
		fmt.Println(Allow(context.Background(), db, "ann", 2, time.Minute))
	}
	// Output:
	// true <nil>
	// true <nil>
	// false <nil>
}

func ExampleTransfer() {
	db, end := open()
	defer end()
	ctx := context.Background()
	_, err := db.Set(ctx, "accounts/ann", []byte("10"))
	check(err)
	fmt.Println(Transfer(ctx, db, "ann", "bob", 7))
	fmt.Println(Transfer(ctx, db, "ann", "bob", 7))
	// Output:
	// <nil>
	// insufficient funds: accounts/ann has 3
}

// The client repeats a request because it did not receive the response.
func ExampleDoOnce() {
	db, end := open()
	defer end()
	ctx := context.Background()
	_, err := db.Set(ctx, "accounts/ann", []byte("10"))
	check(err)
	request := NewRequest()
	for range 2 {
		fmt.Println(DoOnce(ctx, db, request, func(tx *replkv.Tx) (string, error) {
			return "sent 7 to bob", errors.Join(add(tx, "accounts/ann", -7), add(tx, "accounts/bob", 7))
		}))
	}
	ann, err := db.Get(ctx, "accounts/ann")
	check(err)
	fmt.Printf("ann has %s\n", ann.Value)
	// Output:
	// sent 7 to bob <nil>
	// sent 7 to bob <nil>
	// ann has 3
}

func ExampleOnePort() {
	db, end := open()
	defer end()
	calls := grpc.NewServer(replkv.ServerOptions()...)
	check(db.RegisterClient(calls, replkv.AllowAll())) // only on loopback; a public port needs replkv.Authorize
	pages := http.NewServeMux()
	pages.Handle("GET /readyz", db.HealthHandler())
	pages.HandleFunc("GET /", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "welcome") })

	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	srv := OnePort(calls, pages)
	go srv.Serve(replkv.LimitListener(l, 0))
	defer func() { // before the store stops
		finish, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		check(srv.Shutdown(finish))
	}()

	resp, err := http.Get("http://" + l.Addr().String())
	check(err)
	page, err := io.ReadAll(resp.Body)
	check(errors.Join(err, resp.Body.Close()))
	c, err := client.Dial(client.Config{Endpoints: []string{l.Addr().String()}, Insecure: true})
	check(err)
	defer c.Close()
	rev, err := c.Set(context.Background(), "username", []byte("admin"))
	check(err)
	fmt.Printf("%s, revision %d\n", page, rev)
	// Output: welcome, revision 2
}
