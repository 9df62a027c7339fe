package replkvcertmagic_test

import (
	"log"

	"github.com/caddyserver/certmagic"

	"github.com/replkv/replkv"
	replkvcertmagic "github.com/replkv/replkv/contrib/certmagic"
)

func ExampleNew() {
	db, err := replkv.Open(replkv.Config{Dir: "data"})
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	certmagic.Default.Storage = replkvcertmagic.New(replkv.SubStore(db, "certmagic/"))
}
