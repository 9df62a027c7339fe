package kv_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/tuple"
)

// check panics on errors to keep the examples short.
func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

// withStore calls fn with a store that has a single member.
func withStore(fn func(context.Context, *replkv.DB)) {
	dir, err := os.MkdirTemp("", "replkv-example-")
	check(err)
	defer os.RemoveAll(dir)
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer db.Close()
	fn(context.Background(), db)
}

func ExampleBulkWriter() {
	withStore(func(ctx context.Context, db *replkv.DB) {
		_, err := db.Set(ctx, "numbers/7", []byte("old"))
		check(err)
		w := replkv.NewBulkWriter(ctx, db)
		for i := range 5000 {
			check(w.Set(fmt.Sprint("numbers/", i), []byte("new"), replkv.IfAbsent())) // skips keys that exist
		}
		check(w.Flush()) // sends the rest, and waits
		fmt.Printf("%+v\n", w.Counts())
	})
	// Output: {Written:4999 Skipped:1}
}

func ExampleIndexedTable() {
	withStore(func(ctx context.Context, db *replkv.DB) {
		type User struct {
			Email, Team string
			Joined      time.Time
		}
		users := replkv.IndexedTable[User]{Store: db, Prefix: "users/", Indexes: []replkv.Index[User]{
			{Name: "email", Unique: true, Values: func(u User) []string { return []string{strings.ToLower(u.Email)} }},
			{Name: "team", Values: func(u User) []string { return []string{tuple.String(u.Team) + tuple.Time(u.Joined)} }},
		}}
		check(users.Build(ctx)) // returns immediately unless an index is new

		_, err := users.Set(ctx, "ann", User{"Ann@example.com", "sales", time.Now()})
		check(err)
		_, err = users.Set(ctx, "bob", User{"ann@example.com", "sales", time.Now()})
		var taken *replkv.UniqueError
		if errors.As(err, &taken) {
			fmt.Println(taken.Holder, "has", taken.Value)
		}
		ann, err := users.Lookup(ctx, "email", "ann@example.com")
		check(err)
		fmt.Println(ann.Key)

		w := users.BulkWriter(ctx)
		for i, name := range []string{"cat", "dan"} {
			check(w.Set(name, User{name + "@example.com", "sales", time.Now().AddDate(-1-i, 0, 0)}))
		}
		check(w.Flush())

		sales := replkv.Prefix(tuple.String("sales"))
		for cursor := ""; ; {
			page, next, err := users.Page(ctx, "team", sales, cursor, 2, replkv.Reverse()) // the newest first
			check(err)
			for _, e := range page {
				fmt.Println(e.Key, e.Value.Email)
			}
			if cursor = next; cursor == "" {
				break
			}
		}
	})
	// Output:
	// ann has ann@example.com
	// ann
	// ann Ann@example.com
	// cat cat@example.com
	// dan dan@example.com
}
