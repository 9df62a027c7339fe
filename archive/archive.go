// Package archive describes continuous backups: where they are kept, and what they can restore.
//
// A store with replkv.Config.Archive copies every change to a [Bucket] within seconds.
// replkv.RestoreArchive creates a new cluster with the data as of any revision or time:
//
//	db, err := replkv.Open(replkv.Config{Dir: "data", Archive: archive.Config{Bucket: archive.Dir("/mnt/backup")}})
//
// The module github.com/replkv/replkv/offsite has a Bucket for S3, and a [Cipher]. docs/backup.md
// is the manual.
package archive

import (
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/kv"
)

// Config configures a member's archive. Give it to all members that can become the leader.
type Config struct {
	// Bucket is where the archive is kept. All members must reach the same one. nil turns the
	// archive off. A new store starts only if it can list the Bucket. Without RestoreEmpty, it
	// refuses to start empty if the Bucket has data.
	Bucket Bucket
	// Cipher, if set, encrypts all data. The names of objects, which contain times and revisions,
	// stay readable.
	Cipher Cipher
	// Unencrypted lets a member without a Cipher go on with an archive that is encrypted. Otherwise
	// it uploads nothing there, and is degraded while it leads.
	Unencrypted bool
	// MaxLoss is how many seconds of acknowledged writes may be lost with the whole cluster, as
	// long as the Bucket keeps up. The leader begins an upload after two fifths of it. Default 5 s,
	// minimum 100 ms.
	//
	// With the default, three idle members make about 720 listings an hour. A store that is always
	// written to makes 1,800 puts, up to 4,000 listings, and 1,800 deletions once the retention is
	// reached, or more above 2 MiB of writes a second. Doubling MaxLoss halves the puts, the
	// deletions, and up to 1,800 of the listings. RestoreEmpty adds 360 puts and 360 deletions, also
	// in an idle single store. A bucket that keeps versions gets up to 52,000 delete markers a day.
	MaxLoss time.Duration
	// Retention is how far back the archive can restore. A negative value keeps everything. A gap
	// between two uploads counts as at most a day, so a store that rarely changes keeps its data for
	// longer. Timelines that the cluster continues keep their own retention if it is longer.
	//
	// Default 7 days, minimum 1 minute.
	Retention time.Duration
	// RestoreEmpty restores the newest data from the archive instead of bootstrapping an empty cluster.
	// It is for disks that may be lost. A single member does so in Open. A larger cluster needs
	// replkv.Config.Voters: once all initial members are empty, and no member has left a sign of life in
	// the archive for 30 s, one of them restores and the others join it. An empty store begins only
	// if the archive can be listed and no cluster has used it. The Cipher must be able to decrypt.
	// A single member's Close or Shutdown uploads its last writes, and returns an error if the bucket
	// does not accept them in time. Stop the members of a larger cluster with Shutdown.
	//
	// A member that starts with data serves no calls until the archive, or a leader that serves, shows
	// that no restore has replaced its store. So a single member's Open fails while the bucket is
	// down, and a cluster whose members have all restarted waits for the bucket. A member that was
	// replaced stops. If the restored store has all its writes, it starts again with an empty
	// directory. Otherwise it keeps the directory, and its error is replkv.ErrWrongCluster.
	//
	// A single member's Open also takes a lock in the archive, which costs about six requests. It
	// waits up to 30 s if a process with another directory has crashed. It returns
	// replkv.ErrDirLocked after 70 s if another process keeps running. No write waits for the bucket,
	// so a store that cannot reach it for 30 s can be replaced, and serves until it can read the
	// bucket again. See docs/diskless.md.
	//
	// With an empty archive, a single member's Open waits up to 5 s for the first upload, and succeeds
	// even if that fails. If the process ends before that upload is complete, the next Open refuses
	// the archive. Its error names the command that allows an empty store.
	RestoreEmpty bool
	// Timeline makes RestoreEmpty take this timeline or its newest continuation, and ignore all
	// other branches. The downtime before such a restore does not count against keys with a TTL.
	Timeline string
}

// Source selects what to restore. Without Revision and Time, that is the newest data.
type Source struct {
	Bucket Bucket
	Cipher Cipher // needed if the archive is encrypted
	// Timeline names the branch to follow. It is needed if the archive has several; see ErrFork.
	Timeline string
	// Continuations extends Timeline to the timelines that continue it, so that the name stays
	// valid after a restore.
	Continuations bool
	// Revision selects the data as of exactly this revision.
	Revision kv.Revision
	// Time selects the data as of this time, by the clock of the member that was the leader then.
	Time time.Time
}

var (
	// ErrNoPoint means that the archive cannot restore the requested revision or time. If an object
	// is damaged, the error also matches replkv.ErrCorrupt.
	ErrNoPoint = errors.New("the archive cannot restore this point")
	// ErrFork means that the archive has several branches, and that Source.Timeline must name one.
	ErrFork = errors.New("the archive has several branches")
	// ErrInUse means that a single store with RestoreEmpty has waited in vain for another process to
	// stop. Such an error also matches replkv.ErrDirLocked.
	ErrInUse = errors.New("another process uses the archive")
)

// Point is a state of the store that an archive can restore.
type Point struct {
	Revision kv.Revision `json:"revision"`
	Time     time.Time   `json:"time"` // when the leader appended the newest log entry that the state contains
}

// String returns the revision and the exact local time.
func (p Point) String() string {
	return fmt.Sprintf("revision %d at %s", p.Revision, p.Time.Local().Format("2006-01-02 15:04:05.999999999 -0700"))
}

// Span is a period without gaps. Every revision and time in it can be restored.
type Span struct {
	From Point `json:"from"`
	To   Point `json:"to"`
}

// ClockJump means that the times in the log go back, because a clock was set or a leader's clock
// was wrong. A time near the jump may be ambiguous. Revisions never are.
type ClockJump struct {
	Before kv.Revision   `json:"before"` // the jump lies shortly before this revision
	Back   time.Duration `json:"backNanoseconds"`
}

// Timeline is the part of an archive that one cluster has written. A cluster that is restored, or
// bootstrapped again, begins a new one.
type Timeline struct {
	Name string `json:"name"`
	// Parent names the timeline that the cluster was restored from, and Origin is the point. Parent
	// may have been deleted. Both are zero for a cluster that was bootstrapped in another way.
	Parent string `json:"parent,omitempty"`
	Origin Point  `json:"origin,omitzero"`
	// Continued is true if another timeline goes on from the end of this one. Retired is true if it
	// has been given up; see replkv.RetireTimelines. All others are branches.
	Continued bool `json:"continued"`
	Retired   bool `json:"retired,omitempty"`
	// Rivals names the timelines that were written at the same time as this one, and have not been
	// retired.
	Rivals []string `json:"rivals,omitempty"`
	// Spans lists what can be restored, oldest first. Between two spans is a gap.
	Spans      []Span      `json:"spans"`
	Base       Point       `json:"base,omitzero"` // the newest full backup; that of an ancestor if it has none yet
	ClockJumps []ClockJump `json:"clockJumps,omitempty"`
	Problems   []string    `json:"problems,omitempty"` // such as missing objects
	Bytes      int64       `json:"bytes"`
	Encrypted  bool        `json:"encrypted"` // whether that base is
}

// Restored describes what a restore has reached.
type Restored struct {
	Point
	Timeline   string      `json:"timeline"`
	Cluster    [16]byte    `json:"-"`                    // the ID of the cluster that has written it
	ClockJumps []ClockJump `json:"clockJumps,omitempty"` // of the timeline
}

// Status describes a member's work on its archive. Lag, Newest and Base are set only on the leader,
// and count only what a listing of the archive has shown.
type Status struct {
	Enabled   bool
	Uploading bool // this member is the leader
	// Timeline is the name of the cluster's timeline, or "" if the member has not found it yet.
	Timeline string
	// Lag is how many seconds of writes the archive may lack. It is 0 if it has everything.
	Lag time.Duration
	// Newest is the newest point that can be restored, and Base is the full backup that a restore
	// of it begins with, which has been read back and verified. Both are zero if there is none.
	Newest, Base Point
	// Gaps counts how often, since Open, the archive has lost data, or the log has no longer had
	// the entries that it needed.
	Gaps int
	// Err is why the latest attempt to upload or to delete has failed, or why a restore would not
	// give this cluster's data, or nil. It matches ErrFork if another cluster writes into the
	// archive. The member keeps trying.
	Err error
}
