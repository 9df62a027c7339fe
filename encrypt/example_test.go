package encrypt_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/encrypt"
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

type Token struct{ User, Secret string }

func Example() {
	dir, err := os.MkdirTemp("", "replkv-example-")
	check(err)
	defer os.RemoveAll(dir)
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer db.Close()
	ctx := context.Background()
	os.Setenv("REPLKV_ENCRYPTION_KEY", newKey)

	c, err := encrypt.New(os.Getenv("REPLKV_ENCRYPTION_KEY")) // a text from "replkv secret"
	check(err)
	tokens := replkv.Table[Token]{Store: db, Prefix: "tokens/", Codec: c.Codec(nil)} // nil is the default JSON
	_, err = tokens.Set(ctx, "ann", Token{User: "ann", Secret: "s3cret"})
	check(err)

	e, err := tokens.Get(ctx, "ann")
	check(err)
	fmt.Println(e.Value.Secret, encrypt.IsEncrypted(e.Item.Value))
	// Output: s3cret true
}
