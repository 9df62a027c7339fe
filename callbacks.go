package replkv

import (
	"context"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/base/margin"
	"github.com/replkv/replkv/internal/bridge/vacancy"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/peerpb"
)

// A part sometimes calls one that is created after it. A method value such as db.group.Resolve
// would capture a nil pointer then. The methods in this file look the part up when they are called.
// Each name begins with that part.

// dirCallbacks tells the later parts what the state has applied. The state takes functions, because
// store.Options is released API. They may be called once raft applies entries. An opening
// directory applies at most a configuration, and does not report that. They must not block.
type dirCallbacks struct{ db *DB }

func (c dirCallbacks) groupChanged() { c.db.group.Changed() }

func (c dirCallbacks) uploaderLeaseChanged(LeaseID, store.Lease, bool) {
	partCallbacks(c).uploaderLeaseChanged()
}

func (c dirCallbacks) turnsApplied(txn *Txn, succeeded bool, member string, rev Revision) {
	run := c.db.lines.Applied(txn, succeeded, rev)
	c.db.turns.Applied(txn, succeeded, member, member == c.db.cfg.ID, run)
}

// transportCallbacks lets the transport ask the parts that send through it. The transport takes
// functions, because transport.Config is released API. They may be called once all parts exist and
// raft is starting. The transport sends nothing by itself, and its service is registered only later.
type transportCallbacks struct{ db *DB }

func (c transportCallbacks) groupResolve(id string) (string, bool) { return c.db.group.Resolve(id) }
func (c transportCallbacks) groupCheckPeer(id transport.Identity) error {
	return c.db.group.CheckPeer(id)
}
func (c transportCallbacks) groupCheckVote(last uint64) error { return c.db.group.CheckVote(last) }

func (c transportCallbacks) nodeTerm() (uint64, bool)           { return c.db.node.Term() }
func (c transportCallbacks) nodeVoter() string                  { return c.db.node.Voter() }
func (c transportCallbacks) nodeCheckLeader(term uint64) error  { return c.db.node.CheckLeader(term) }
func (c transportCallbacks) nodeCheckCandidate(id string) error { return c.db.node.CheckCandidate(id) }

func (c transportCallbacks) nodeCastVote(ctx context.Context, candidate string, req *raft.RequestVoteRequest) bool {
	return c.db.node.CastVote(ctx, candidate, req)
}

func (c transportCallbacks) quotaExceeded() bool           { return c.db.quota.Exceeded.Load() }
func (c transportCallbacks) quotaHear(exceeded bool)       { c.db.quota.Hear(exceeded) }
func (c transportCallbacks) quotaDiskFull() bool           { return c.db.quota.DiskFull() }
func (c transportCallbacks) quotaHearDiskFull(id string)   { c.db.quota.HearDiskFull(id) }
func (c transportCallbacks) quotaMargins() margin.Exchange { return c.db.quota }

func (c transportCallbacks) keeperCompare(
	ctx context.Context, from transport.Identity, req *peerpb.CompareRequest,
) (*peerpb.CompareResponse, error) {
	resp := c.db.keeper.Serve(ctx, from.From, req)
	c.db.group.Annotate(from.From, req, resp)
	return resp, nil
}

func (c transportCallbacks) keeperSendState(ctx context.Context, to transport.Identity, index uint64, w io.Writer) error {
	return c.db.keeper.SendState(ctx, to.From, index, w)
}

// fsmBacklog returns the size of the entries that are committed but not applied yet. It adds an
// offset, so that the result reaches the transport's fixed limit when the size reaches this member's.
func (c transportCallbacks) fsmBacklog() int64 {
	db := c.db
	applied := max(db.state.State().Index, db.fsm.skipped())
	unapplied := db.dir.Log.BytesFrom(applied+1) - db.dir.Log.BytesFrom(db.commitIndex()+1)
	return unapplied + transport.UnappliedLimit - db.cfg.sizes().Unapplied
}

// partCallbacks serves the parts that createParts creates. They may be called once all of those exist.
type partCallbacks struct{ db *DB }

func (c partCallbacks) groupWill() vacancy.Will   { return c.db.group.Will() }
func (c partCallbacks) groupStopping() bool       { return c.db.group.Stopping() }
func (c partCallbacks) groupCheckMajority() error { return c.db.group.CheckMajority() }
func (c partCallbacks) sessionReopen()            { c.db.session.Reopen() }
func (c partCallbacks) keeperTried() bool         { return c.db.keeper.Tried() }

func (c partCallbacks) fsmInstall(s *store.Store) error {
	return c.db.fsm.installRestored(c.db.trans, s)
}
func (c partCallbacks) fsmAskForSnapshot() { c.db.fsm.log.Ask() }

func (c partCallbacks) uploaderCheckNotReplaced(ctx context.Context) (time.Time, error) {
	return c.db.uploader.CheckNotReplaced(ctx)
}

func (c partCallbacks) uploaderRefusal() error {
	if c.db.uploader == nil {
		return nil
	}
	return c.db.uploader.Refusal()
}

// uploaderRevived reports whether this member has restored a newly founded state by itself, from
// the newest data of its cluster.
func (c partCallbacks) uploaderRevived(founded store.State) bool {
	return c.db.uploader != nil && c.db.uploader.Revived(founded)
}

func (c partCallbacks) uploaderLeaseChanged() {
	if c.db.uploader != nil {
		c.db.uploader.LeaseChanged()
	}
}
