// Package offsite keeps replkv's archive on S3, and encrypts it with age:
//
//	bucket, err := offsite.Open("s3://backups/prod")
//	...
//	cipher, err := offsite.ParseAge(publicKey)
//	...
//	db, err := replkv.Open(replkv.Config{Dir: "data", Archive: archive.Config{Bucket: bucket, Cipher: cipher}})
//
// It is a separate module, so that other applications do not inherit its dependencies.
// docs/backup.md is the manual.
package offsite
