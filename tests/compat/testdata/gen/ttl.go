package main

import (
	"time"

	"github.com/replkv/replkv"
)

func init() { ttlWrites = leasesOnDisk }

// leasesOnDisk leaves a lease of each shape, and logs a keep-alive and an expiry.
func leasesOnDisk(db *replkv.DB, prefix string) {
	set := func(key string, opt replkv.SetOption) replkv.LeaseID {
		must(db.Set(ctx, prefix+key, []byte(key), opt))
		return must(db.Get(ctx, prefix+key)).Lease
	}
	set("alone", replkv.TTL(year))
	set("shortened", replkv.TTL(year))
	set("shortened", replkv.TTL(day))
	set("extended", replkv.TTL(day))
	set("extended", replkv.TTL(year))
	set("second", replkv.WithLease(set("shared", replkv.TTL(day))))
	set("stays", replkv.WithLease(set("leaves", replkv.TTL(day))))
	must(db.Delete(ctx, prefix+"leaves"))
	must(db.KeepAliveOnce(ctx, set("kept", replkv.TTL(day))))

	rev := must(db.Set(ctx, prefix+"expired", nil, replkv.TTL(time.Second)))
	for _, err := range db.Watch(ctx, replkv.Key(prefix+"expired"), replkv.AfterRevision(rev)) {
		check(err)
		break
	}
}
