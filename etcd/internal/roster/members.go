package roster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd/internal/endpoint"
	"github.com/replkv/replkv/internal/rpc/peerlist"
)

// The reasons for refusing a change, besides those of package replkv.
var (
	ErrBadURLs         = errors.New("invalid peer URLs")
	ErrTooManyLearners = errors.New("too many learners")
)

// The limits on a member's peer URLs keep the roster far below the size of a message.
const maxURLs, maxURLBytes = 16, 300

// Number returns a member's number in etcd's API. If the ID consists of 16 hexadecimal digits, the
// number is their value.
func Number(id string) uint64 {
	if n, err := strconv.ParseUint(id, 16, 64); err == nil && len(id) == 16 {
		return n
	}
	h := fnv.New64a()
	h.Write([]byte(id))
	return h.Sum64()
}

// List returns the store's members, ordered by ID. Before Attach, it returns those that the file
// has.
func (r *Roster) List() (out []*pb.Member) {
	for _, m := range r.members() {
		out = append(out, r.describe(m))
	}
	slices.SortFunc(out, func(a, b *pb.Member) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

func (r *Roster) describe(m replkv.Member) *pb.Member {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.Entries[m.ID]
	if len(e.Peer.URLs) == 0 {
		e.Peer.URLs = []string{r.cfg.Listen.At(m.Addr).Text}
	}
	if m.Nonvoter && e.Peer.Voter { // operators count started members towards the quorum
		e.About = aboutPart{}
	}
	return &pb.Member{ID: Number(m.ID), Name: e.About.Name, PeerURLs: e.Peer.URLs, ClientURLs: e.About.ClientURLs, IsLearner: m.Nonvoter && !e.Peer.Voter}
}

// ClientURLs returns the client URLs of a member, or nil if they are unknown.
func (r *Roster) ClientURLs(id string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.Entries[id].About.ClientURLs
}

// AwaitsVote reports whether this member has joined as a voter, and does not count for the quorum
// yet.
func (r *Roster) AwaitsVote() bool {
	votes := slices.ContainsFunc(r.members(), func(m replkv.Member) bool { return m.ID == r.self.ID && !m.Nonvoter })
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.Entries[r.self.ID].Peer.Voter && !votes
}

// parse checks the URLs of a request. etcdctl prints them in lines that operators paste into a
// shell, so each must consist of nothing but a scheme and an address.
func (r *Roster) parse(texts []string) (endpoint.List, error) {
	urls, err := endpoint.ParseList(texts)
	if err != nil || len(urls) == 0 || len(urls) > maxURLs {
		return nil, ErrBadURLs
	}
	for _, u := range urls {
		bare := u.Text == u.Scheme()+"://"+u.Target || (u.Unix && u.Text == u.Scheme()+":"+u.Target)
		if !bare || len(u.Text) > maxURLBytes || peerlist.CheckNewAddr(u.Addr(), u.Unix) != nil || r.cfg.Check(u) != nil {
			return nil, ErrBadURLs
		}
	}
	return urls, nil
}

// current waits until the store's members and the roster contain all earlier changes.
func (r *Roster) current(ctx context.Context) error {
	if _, err := r.db.Revision(ctx); err != nil {
		return err
	}
	return r.Refresh(ctx)
}

// change calls edit with the current members and the locked table, shares the result, and then
// calls finish.
func (r *Roster) change(ctx context.Context, edit func([]replkv.Member, table) error, finish func() error) error {
	select {
	case r.changing <- struct{}{}:
		defer func() { <-r.changing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := r.current(ctx); err != nil {
		return err
	}
	members := r.members()
	r.mu.Lock()
	err := edit(members, r.Entries)
	r.mu.Unlock()
	if err != nil {
		return err
	}
	if err := r.Refresh(ctx); err != nil {
		return err
	}
	return finish()
}

// Add adds a member that has not started yet. The store knows a voter as a non-voter until it has
// caught up.
func (r *Roster) Add(ctx context.Context, peerURLs []string, learner bool) (*pb.Member, error) {
	urls, err := r.parse(peerURLs)
	if err != nil {
		return nil, err
	}
	added := replkv.Member{Addr: urls[0].Addr(), Nonvoter: true}
	err = r.change(ctx, func(members []replkv.Member, t table) error {
		if id := t.at(members, urls); id != "" {
			return fmt.Errorf("%w: member %s has one of the URLs %s", replkv.ErrConflict, id, urls)
		}
		learners := 0
		for _, m := range members {
			learners += count(m.Nonvoter && !t[m.ID].Peer.Voter)
		}
		if learner && r.cfg.MaxLearners > 0 && learners >= r.cfg.MaxLearners {
			return ErrTooManyLearners
		}
		added.ID = freeID(members, urls, r.self.Token)
		t[added.ID] = entry{Peer: peerPart{Version: t.next(), URLs: urls.Texts(), Voter: !learner}, About: aboutPart{Version: t.next()}}
		return nil
	}, func() error {
		if _, err := r.db.AddNonvoter(ctx, added.ID, added.Addr); err != nil {
			return err
		}
		_, err := r.db.Revision(ctx) // a follower lists the member only once it has received the change
		return err
	})
	if err != nil {
		return nil, err
	}
	return r.describe(added), nil
}

// Update changes a member's peer URLs. The other members try them as soon as the old address fails,
// and the member itself uses them from its next start.
func (r *Roster) Update(ctx context.Context, number uint64, peerURLs []string) error {
	urls, err := r.parse(peerURLs)
	if err != nil {
		return err
	}
	return r.change(ctx, func(members []replkv.Member, t table) error {
		i := slices.IndexFunc(members, func(m replkv.Member) bool { return Number(m.ID) == number })
		if i < 0 {
			return replkv.ErrMemberNotFound
		}
		if id := t.at(slices.Delete(slices.Clone(members), i, i+1), urls); id != "" {
			return fmt.Errorf("%w: member %s has one of the URLs %s", replkv.ErrConflict, id, urls)
		}
		r.moveLocked(members[i].ID, urls)
		return nil
	}, func() error { return nil })
}

// Run shares this member's entry, and gives added voters their vote. It returns when ctx is done.
func (r *Roster) Run(ctx context.Context) {
	for {
		r.Share(ctx)
		r.save() // records changes of the members; if it fails, the next round tries again
		r.promote(ctx)
		pause := time.Second
		if r.AwaitsVote() {
			pause /= 10
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// Share sends this member's entry to the others, unless a majority has it already.
func (r *Roster) Share(ctx context.Context) {
	r.mu.Lock()
	unshared := r.unshared
	r.unshared = false
	r.mu.Unlock()
	if unshared && r.Refresh(ctx) != nil {
		r.mu.Lock()
		r.unshared = true
		r.mu.Unlock()
	}
}

// promote asks for the votes of added voters that are running. Each asks for itself. The leader
// asks, too, for members whose release has no roster.
func (r *Roster) promote(ctx context.Context) {
	st, entries := r.db.Status(), r.copy()
	for _, m := range st.Members {
		running := m.ID == st.ID || (st.LeaderID == st.ID && !m.LastContact.IsZero() && !m.Down)
		if m.Nonvoter && entries[m.ID].Peer.Voter && running {
			// AddVoter would add a member again that has just been removed.
			if _, err := r.db.Promote(ctx, m.ID); err != nil {
				r.cfg.Log.Debug("an added member has no vote yet", "peer", m.ID, "error", err)
			}
		}
	}
}
