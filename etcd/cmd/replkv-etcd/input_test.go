package main

import (
	"io"
	"testing"
	"time"

	"github.com/replkv/replkv"
)

// configFrom returns the store's configuration for a command line.
func configFrom(args ...string) (replkv.Config, error) {
	var o options
	if err := o.flags(io.Discard).Parse(args); err != nil {
		return replkv.Config{}, err
	}
	members, err := o.members()
	if err != nil {
		return replkv.Config{}, err
	}
	return o.config(members, nil)
}

func TestUnits(t *testing.T) {
	cfg, err := configFrom("--quota-backend-bytes=8GiB", "--max-request-bytes=2 MiB", "--auto-compaction-retention=7d",
		"--election-timeout=2s", "--heartbeat-interval=250")
	if err != nil || cfg.QuotaBytes != 8<<30 || cfg.MaxValueBytes != 2<<20 || cfg.HistoryAge != 7*24*time.Hour ||
		cfg.ElectionTimeout != 2*time.Second || cfg.HeartbeatInterval != 250*time.Millisecond {
		t.Fatalf("got %+v, %v", cfg, err)
	}
}
