package offsite_test

import (
	"log"
	"os"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/offsite"
)

func open(publicKey string) (*replkv.DB, error) {
	bucket, err := offsite.Open("s3://bucket/prod")
	if err != nil {
		return nil, err
	}
	cipher, err := offsite.ParseAge(publicKey)
	if err != nil {
		return nil, err
	}
	return replkv.Open(replkv.Config{Dir: "data", Archive: archive.Config{Bucket: bucket, Cipher: cipher}})
}

// The store copies every change to S3, encrypted.
func Example() {
	db, err := open(os.Getenv("BACKUP_PUBLIC_KEY"))
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
}
