// Package failover measures how the loss of the leader affects writers. It repeatedly kills the
// leader or shuts it down while callers write through every member. The three members are separate
// processes that use TCP on loopback and files in -dir, and sync every write. At the end, it also
// checks that no acknowledged write was lost, and that all members have the same data.
//
//	go -C bench run . failover -kills 20 -shutdowns 20
package failover

import (
	"flag"
	"fmt"
	"time"

	"github.com/replkv/replkv/bench/child"
)

var flags = flag.NewFlagSet("failover", flag.ExitOnError)

// options contains the flags.
type options struct {
	kills, shutdowns int
	callers, value   int
	settle           time.Duration
	election         time.Duration
	dir              string
	logs             bool

	member     child.Member // for child processes
	generation uint64
}

// Main runs the group with its arguments.
func Main(args []string) error {
	var o options
	flags.IntVar(&o.kills, "kills", 20, "how many times to kill the leader with SIGKILL")
	flags.IntVar(&o.shutdowns, "shutdowns", 20, "how many times to shut down the leader")
	flags.IntVar(&o.callers, "callers", 4, "number of concurrent callers on each member")
	flags.IntVar(&o.value, "value", 256, "size of a value in bytes")
	flags.DurationVar(&o.settle, "settle", time.Second, "how long all members run between two rounds")
	flags.DurationVar(&o.election, "election", time.Second, "Config.ElectionTimeout")
	flags.StringVar(&o.dir, "dir", "", "parent directory for the members' data, which is deleted at the end (default: the system's temporary directory)")
	flags.BoolVar(&o.logs, "logs", false, "show each round and the members' logs")
	o.member.Register(flags)
	flags.Uint64Var(&o.generation, "generation", 0, "internal: how often the member was started")
	if flags.Parse(args); flags.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	if o.member.ID != "" {
		return member(&o)
	}
	return measure(&o)
}
