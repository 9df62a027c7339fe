// Package large measures large stores: log truncation, sending the state to a new member, restarts,
// memory usage, and the removal of history. The members use TCP on loopback and files in -dir, and
// sync every write. Each result is printed on a line of its own.
//
//	go -C bench run . large -run truncate,feed,restart -size 2GB
//	go -C bench run . large -run memory -size 10GB -members 1
//	go -C bench run . large -run history -size 100MB
//	go -C bench run . large -run single -size 20GB -cache 1073741824 -window 8s
package large

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/bench/load"
)

var flags = flag.NewFlagSet("large", flag.ExitOnError)

// options contains the flags.
type options struct {
	run     string
	dir     string
	step    string
	size    bytesFlag // total size of the values
	value   int
	callers int
	members int
	window  time.Duration // duration of each measurement under load
	kills   int
	down    time.Duration // how long a member is down before it is restarted
	rate    bytesFlag     // rate limit in the feed scenario; 0 means the library's default
	cache   bytesFlag
	logs    bool
	data    *load.Data // the source of values

	member childMember // for child processes

	three *cluster // the filled cluster that is shared by several scenarios
}

func (o *options) keys() int { return max(1, int(o.size)/o.value) }

// Main runs the group with its arguments.
func Main(args []string) error {
	o := options{size: 2e9}
	flags.StringVar(&o.run, "run", "truncate,feed,restart", "scenarios, separated by commas: truncate, feed, restart, memory, history, single")
	flags.StringVar(&o.dir, "dir", "", "parent directory for the members' data, which is deleted at the end (default: the system's temporary directory)")
	flags.Var(&o.size, "size", "total size of the values; k, M and G are powers of 1000")
	flags.IntVar(&o.value, "value", 1000, "size of a value in bytes; values are random and do not compress")
	flags.IntVar(&o.callers, "callers", 64, "number of concurrent callers")
	flags.IntVar(&o.members, "members", 3, "number of members in the memory scenario")
	flags.DurationVar(&o.window, "window", 30*time.Second, "duration of each measurement under load")
	flags.IntVar(&o.kills, "kills", 5, "number of restarts of each kind")
	flags.DurationVar(&o.down, "down", 0, "how long a member is down before it is started again")
	flags.Var(&o.rate, "rate", "Config.SnapshotRateBytes for the limited feed; 0 means the default, -1 no limit")
	flags.Var(&o.cache, "cache", "Config.CacheBytes; 0 means the default")
	flags.BoolVar(&o.logs, "logs", false, "show the members' logs")
	flags.StringVar(&o.step, "step", "", "run only this step of single, in -dir itself, and keep its files: load, use, move or pebble")
	o.member.Register(flags)
	if flags.Parse(args); flags.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	o.data = load.NewData(0, o.value)
	if o.member.ID != "" {
		return serve(&o)
	}
	if o.step != "" {
		return o.runStep()
	}
	return measure(&o)
}

var scenarios = map[string]func(*options) error{
	"truncate": truncate, "feed": feed, "restart": restart, "memory": memory, "history": history, "single": single,
}

func measure(o *options) (err error) {
	if o.dir, err = os.MkdirTemp(o.dir, "large-"); err != nil {
		return err
	}
	defer func() {
		if o.three != nil {
			err = errors.Join(err, o.three.close())
		}
		err = errors.Join(err, os.RemoveAll(o.dir))
	}()
	// Several copies of the data exist at the same time: one for each member, one for a member that
	// joins, and files that compactions are replacing.
	copies := int64(o.members + 3)
	if o.run == "single" {
		copies = 2
	}
	if free, need := freeBytes(o.dir), int64(o.size)*copies; free < need {
		return fmt.Errorf("%s has %d bytes free, but %d are needed for -size %s", o.dir, free, need, &o.size)
	}
	for name := range strings.SplitSeq(o.run, ",") {
		fn := scenarios[name]
		if fn == nil {
			return fmt.Errorf("unknown scenario %q", name)
		}
		if err := fn(o); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func freeBytes(dir string) int64 {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil {
		return 0
	}
	return int64(st.Bavail) * int64(st.Bsize)
}

// result prints a line with a result.
func result(scenario, format string, args ...any) {
	fmt.Printf("%-9s %s\n", scenario, fmt.Sprintf(format, args...))
}

// config returns the configuration that all members have in common.
func (o *options) config() replkv.Config {
	return replkv.Config{InsecurePeers: true, CacheBytes: int64(o.cache), Logger: o.logger()}
}

// bytesFlag is a number of bytes with a unit.
type bytesFlag int64

func (b *bytesFlag) String() string { return strconv.FormatInt(int64(*b), 10) }

func (b *bytesFlag) Set(s string) error {
	s = strings.TrimSuffix(s, "B")
	unit := int64(1)
	for i, suffix := range []string{"k", "M", "G"} {
		if t, ok := strings.CutSuffix(s, suffix); ok {
			s, unit = t, []int64{1e3, 1e6, 1e9}[i]
		}
	}
	v, err := strconv.ParseFloat(s, 64)
	*b = bytesFlag(v * float64(unit))
	return err
}
