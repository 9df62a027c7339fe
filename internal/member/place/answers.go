package place

import (
	"fmt"
	"slices"

	"github.com/replkv/replkv/kv"
)

// Answers are what a member has been told in one round. They begin empty, and Next asks for those that it needs.
type Answers struct {
	Name    *Lookup
	Peers   []Peer
	Silent  map[string]string // why addresses have not answered
	Archive *Listing
	Restore Progress
	Inquiry *Inquiry
}

// Lookup is what the entries of Settings.Join stand for.
type Lookup struct {
	Addrs []string
	Err   error
	Own   string // the member's own address, if it had none and has found it
}

// Peer is what another process says about itself.
type Peer struct {
	At string // where it has answered
	kv.Member
	Process string
	Cluster [16]byte
	Lineage [16]byte // without a cluster, its promise
	HasData bool     // see Facts
	Leader  kv.Member
	Members []kv.Member // of its cluster, or of its list

	// Only a replica without a cluster sends these.
	Voters    int // 0 if it founds no cluster from a name
	Token     []byte
	Sees      [16]byte
	Archive   Archive
	Restoring bool
}

func (p *Peer) joined() bool { return p.Cluster != [16]byte{} }

// Archive is what an empty member knows about the archive that it would restore from. The numbers are sent to peers.
type Archive uint32

// These are the values of Archive.
const (
	NoArchive Archive = iota
	UnlistedArchive
	UnusedArchive
	UsedArchive
)

func (a Archive) String() string {
	return map[Archive]string{NoArchive: "does not restore from an archive (RestoreEmpty, --archive-restore)", UnlistedArchive: "cannot list its archive",
		UnusedArchive: "would restore from an archive that is empty", UsedArchive: "would restore from an archive that has been used"}[a]
}

// Listing is the result of a look at the archive.
type Listing struct{ Err error }

// Progress says how far a restore has come. It is zero until the member has looked.
type Progress uint8

// These are the values of Progress.
const (
	RestoreRuns Progress = iota + 1
	RestoreFoundNothing
	RestoreHasData
)

// unasked returns those of addrs that have not been greeted in this round, each once.
func (a *Answers) unasked(own string, addrs []string) (out []string) {
	for _, addr := range addrs {
		_, silent := a.Silent[addr]
		if addr != "" && addr != own && !silent && !slices.Contains(out, addr) && !slices.ContainsFunc(a.Peers, func(p Peer) bool { return p.At == addr }) {
			out = append(out, addr)
		}
	}
	return out
}

// only returns the peers that ok accepts.
func only(peers []Peer, ok func(*Peer) bool) []Peer {
	return slices.DeleteFunc(slices.Clone(peers), func(p Peer) bool { return !ok(&p) })
}

func addresses(peers []Peer) (addrs []string) {
	for _, p := range peers {
		addrs = append(addrs, p.At)
	}
	slices.Sort(addrs)
	return addrs
}

// unready returns why an empty replica keeps another one from founding a cluster, or "". One founder with the wrong
// archive must not begin an empty cluster.
func (p *Peer) unready(own Archive) string {
	switch {
	case p.Restoring:
		return p.ID + " is turning to the archive"
	case p.Archive != own:
		return fmt.Sprintf("%s %v, but this member %v", p.ID, p.Archive, own)
	}
	return ""
}
