package protocodec_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/protocodec"
)

// check panics on errors to keep the example short.
func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func ExampleCodec() {
	dir, err := os.MkdirTemp("", "replkv-example-")
	check(err)
	defer os.RemoveAll(dir)
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer db.Close()
	ctx := context.Background()

	settings := replkv.Table[*structpb.Value]{Store: db, Prefix: "settings/", Codec: protocodec.Codec{}}
	_, err = settings.Set(ctx, "mode", structpb.NewStringValue("fast"))
	check(err)
	mode, err := settings.Get(ctx, "mode")
	check(err)
	fmt.Println(mode.Value.GetStringValue())
	// Output: fast
}
