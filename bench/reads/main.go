// Package reads compares the CPU time of the reads of ranges that the group single leaves out, in
// replkv, plain Pebble and embedded etcd. Each store has one member, a process of its own (see
// package reader), and the same keys. The stores are filled, left alone, restarted, and then take
// turns.
//
//	go -C bench run . reads -caches 256
//	go -C bench run . reads -systems replkv,old=/src/old -only Scan
package reads

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/replkv/replkv/bench/reader"
)

type options struct {
	data     reader.Data
	systems  []string
	caches   []int64 // in bytes
	loading  int64   // the cache while the stores are filled
	rounds   int
	only     *regexp.Regexp
	rest     time.Duration
	disk     bool
	dir      string
	profiles string
}

// Main runs the group with its arguments.
func Main(args []string) error {
	o, err := parse(args)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return o.run(ctx)
}

func parse(args []string) (o *options, err error) {
	o = &options{}
	flags := flag.NewFlagSet("reads", flag.ExitOnError)
	flags.IntVar(&o.data.Keys, "keys", 1_000_000, "number of keys")
	flags.IntVar(&o.data.Least, "least", 100, "size of the smallest value in bytes")
	flags.IntVar(&o.data.Most, "most", 1000, "size of the largest value in bytes")
	systems := flags.String("systems", "replkv,pebble,etcd", "stores, separated by commas; NAME=PATH is replkv from the checkout at an absolute path")
	caches := flags.String("caches", "0,256", "CacheBytes and Pebble's cache in MiB, separated by commas; 0 is replkv's default on this machine")
	flags.IntVar(&o.rounds, "rounds", 5, "number of rounds; 0 only fills the stores")
	only := flags.String("only", "", "regular expression for the rows to measure")
	flags.DurationVar(&o.rest, "rest", 90*time.Second, "how long replkv is at least left alone after its history is compacted")
	flags.BoolVar(&o.disk, "disk", false, "drop the files from the page cache before each cold read; this has no effect on etcd, which maps its file")
	flags.StringVar(&o.dir, "dir", "", "keep the data in this directory, and use it again (default: a temporary directory)")
	flags.StringVar(&o.profiles, "profiles", "", "directory for a CPU profile of each measurement")
	flags.Parse(args)
	if d := o.data; d.Keys < 2*longRead || d.Least < 1 || d.Most < d.Least || d.Most > reader.MaxValue || o.rounds < 0 || flags.NArg() > 0 {
		return nil, fmt.Errorf("the group takes only flags, and needs at least %d keys, and values of 1 to %d bytes", 2*longRead, reader.MaxValue)
	}
	o.systems = strings.Split(*systems, ",")
	if o.loading, err = defaultCache(); err != nil {
		return nil, err
	}
	for word := range strings.SplitSeq(*caches, ",") {
		mib, err := strconv.ParseUint(word, 10, 20)
		if err != nil {
			return nil, fmt.Errorf("-caches: %w", err)
		}
		o.caches = append(o.caches, cmp.Or(int64(mib)<<20, o.loading))
	}
	o.only, err = regexp.Compile(*only)
	return o, err
}

// defaultCache returns replkv's default for CacheBytes outside of a container.
func defaultCache() (int64, error) {
	var info syscall.Sysinfo_t
	err := syscall.Sysinfo(&info)
	return min(max(int64(info.Totalram)*int64(info.Unit)/8, 128<<20), 4<<30), err
}

func (o *options) run(ctx context.Context) (err error) {
	temp, err := os.MkdirTemp("", "replkv-reads-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(temp)) }()
	if o.profiles != "" {
		if err := os.MkdirAll(o.profiles, 0o755); err != nil {
			return err
		}
	}
	all, err := o.build(ctx, temp)
	if err != nil {
		return fmt.Errorf("build: %w", err)
	}
	defer func() {
		for _, p := range all {
			err = errors.Join(err, p.stop())
		}
	}()
	if err := o.fill(ctx, all); err != nil || o.rounds == 0 {
		return err
	}
	for _, cache := range o.caches {
		if err := o.restart(ctx, all, cache); err != nil {
			return err
		}
		t, err := o.measure(all, cache)
		if err != nil {
			return err
		}
		fmt.Printf("\n%d keys, %d MiB of cache\n", o.data.Keys, cache>>20)
		if err := t.print(os.Stdout, all); err != nil {
			return err
		}
	}
	return nil
}

// restart empties the stores' own caches, and brings their files into the page cache.
func (o *options) restart(ctx context.Context, all []*process, cache int64) error {
	for _, p := range all {
		var err error
		if p.system != "etcd" { // it has no cache of its own, and starts slowly
			err = p.stop()
		}
		if err == nil && !o.disk {
			err = p.eachFile(cacheFile)
		}
		if err == nil && p.cmd == nil {
			err = p.start(ctx, o.data, cache)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
