package large

import (
	"flag"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/process"
)

// childMember says which member a process runs. It is zero in the parent.
type childMember struct {
	ID, Dir string
	Table   string // id=addr of the initial members, separated by commas
}

// Register defines the flags through which Start passes a childMember to the child.
func (m *childMember) Register(flags *flag.FlagSet) {
	flags.StringVar(&m.ID, "member", "", "internal: the ID of the member that this process runs")
	flags.StringVar(&m.Dir, "member-dir", "", "internal: its directory")
	flags.StringVar(&m.Table, "member-table", "", "internal: id=addr of the initial members")
}

// Start runs the member. The child gets all arguments of this process, which must end with flags,
// and then extra.
func (m childMember) Start(extra ...string) (*process.Process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(self, slices.Concat(os.Args[1:], []string{"-member", m.ID, "-member-dir", m.Dir, "-member-table", m.Table}, extra)...)
	cmd.Stderr = os.Stderr
	return process.Start(cmd)
}

// Config completes cfg for the member.
func (m childMember) Config(cfg replkv.Config) replkv.Config {
	cfg.ID = m.ID
	cfg.Dir = m.Dir
	cfg.InsecurePeers = true
	for pair := range strings.SplitSeq(m.Table, ",") {
		id, addr, _ := strings.Cut(pair, "=")
		cfg.InitialCluster = append(cfg.InitialCluster, replkv.Member{ID: id, Addr: addr})
		if id == m.ID {
			cfg.Addr, cfg.Listen = addr, addr
		}
	}
	return cfg
}
