package client

import (
	"context"
	"errors"
	"fmt"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
)

// A membership change without a condition is repeated at the next endpoint, even if its outcome is
// unknown. A change with a condition is not repeated, because an earlier attempt may have made the
// condition false.

// Status returns what the responding member knows about itself and the cluster. To ask a particular
// member, use a client with that member as its only endpoint. The server must have called
// db.RegisterAdmin.
func (c *Client) Status(ctx context.Context) (*replkvv1.StatusResponse, error) {
	return invoke(ctx, c, "Status", effectRead, services.Status, &replkvv1.StatusRequest{})
}

// Members returns the members of the cluster. The read is linearizable. See kv.Cluster.
func (c *Client) Members(ctx context.Context) (kv.Membership, error) {
	return membership(invoke(ctx, c, "Members", effectRead, services.Members, &replkvv1.MembersRequest{}))
}

// AddVoter adds a member and waits until it has caught up and become a voter. This may take longer
// than RequestTimeout, so give ctx a suitable deadline. See kv.Cluster.
func (c *Client) AddVoter(ctx context.Context, id, addr string, opts ...kv.MemberOption) (kv.Membership, error) {
	ifIndex, eff := changeOptions(opts)
	req := &replkvv1.AddVoterRequest{Id: id, Address: addr, IfIndex: ifIndex}
	return membership(invoke(ctx, c, "AddVoter", eff, services.AddVoter, req))
}

// AddNonvoter adds a member that does not count towards the quorum. See kv.Cluster.
func (c *Client) AddNonvoter(ctx context.Context, id, addr string, opts ...kv.MemberOption) (kv.Membership, error) {
	ifIndex, eff := changeOptions(opts)
	req := &replkvv1.AddNonvoterRequest{Id: id, Address: addr, IfIndex: ifIndex, Spare: kv.MemberOptionsOf(opts).Spare}
	return membership(invoke(ctx, c, "AddNonvoter", eff, services.AddNonvoter, req))
}

// Promote waits until a non-voter has caught up and then makes it a voter. See kv.Cluster.
func (c *Client) Promote(ctx context.Context, id string, opts ...kv.MemberOption) (kv.Membership, error) {
	ifIndex, eff := changeOptions(opts)
	req := &replkvv1.PromoteRequest{Id: id, IfIndex: ifIndex}
	return membership(invoke(ctx, c, "Promote", eff, services.Promote, req))
}

// Remove permanently removes a member. See kv.Cluster.
func (c *Client) Remove(ctx context.Context, id string, opts ...kv.MemberOption) (kv.Membership, error) {
	ifIndex, eff := changeOptions(opts)
	req := &replkvv1.RemoveRequest{Id: id, IfIndex: ifIndex}
	m, err := membership(invoke(ctx, c, "Remove", eff, services.Remove, req))
	if !errors.Is(err, kv.ErrMemberNotFound) || kv.OutcomeOf(err) == kv.OutcomeNotDone {
		return m, err
	}
	// The member was not found because an earlier attempt, at another endpoint, had already removed it.
	if m, err = c.Members(ctx); err != nil {
		err = &kv.Error{Op: "Remove", Outcome: kv.OutcomeDone, Err: err}
	}
	return m, err
}

// TransferLeadership transfers leadership to the voter with this ID, or to any other voter if the
// ID is empty. See kv.Cluster.
func (c *Client) TransferLeadership(ctx context.Context, to string) error {
	eff := effectIdempotent
	if to == "" { // a second attempt might hand leadership back to the previous leader
		eff = effectWrite
	}
	req := &replkvv1.TransferLeadershipRequest{To: to}
	_, err := invoke(ctx, c, "TransferLeadership", eff, services.TransferLeadership, req)
	return err
}

// Upgrade raises the cluster's format to the newest one that the member it reaches knows. See
// replkv.DB.Upgrade.
func (c *Client) Upgrade(ctx context.Context) error {
	_, err := invoke(ctx, c, "Upgrade", effectIdempotent, services.Upgrade, &replkvv1.UpgradeRequest{})
	return err
}

// Compact deletes the history before revision rev. From then on, reads at earlier revisions fail
// with kv.ErrCompacted. Compact itself returns kv.ErrCompacted if that history is already gone, and
// kv.ErrFutureRevision if rev does not exist yet.
func (c *Client) Compact(ctx context.Context, rev kv.Revision) error {
	if rev < 1 {
		return notDone("Compact", fmt.Errorf("%w: revision %d is not positive", kv.ErrInvalidArgument, rev))
	}
	_, err := invoke(ctx, c, "Compact", effectIdempotent, services.Compact, &replkvv1.CompactRequest{Revision: int64(rev)})
	if errors.Is(err, kv.ErrCompacted) && kv.OutcomeOf(err) != kv.OutcomeNotDone {
		return nil // an earlier attempt succeeded, but its response was lost
	}
	return err
}

func changeOptions(opts []kv.MemberOption) (ifIndex *uint64, eff effect) {
	o := kv.MemberOptionsOf(opts)
	if o.Conditional {
		return &o.IfIndex, effectWrite
	}
	return nil, effectIdempotent
}

// membership converts the result of a call that returns the members of the cluster.
func membership(res *replkvv1.Membership, err error) (kv.Membership, error) {
	if err != nil {
		return kv.Membership{}, err
	}
	out := kv.Membership{Index: res.GetIndex()}
	for _, m := range res.GetMembers() {
		out.Members = append(out.Members, kv.Member{ID: m.GetId(), Addr: m.GetAddress(), Nonvoter: !m.GetVoter()})
	}
	return out, nil
}
