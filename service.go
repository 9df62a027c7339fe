package replkv

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/types/known/timestamppb"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/serve/service"
	verdict "github.com/replkv/replkv/internal/upkeep/health"

	"google.golang.org/grpc/credentials"
)

// ServiceOption is an option for RegisterClient and RegisterAdmin.
type ServiceOption func(*service.Options)

// Authorize sets the function that allows or refuses each call from a remote client. fn is passed
// the caller's ctx, including any values added by the application's interceptors. It runs before
// the call has any effect. It may run several times for one call, for example if the call both
// reads and writes. For a stream, it runs once, when the stream begins. If fn returns an error, the
// caller receives ErrPermissionDenied with the text of that error.
func Authorize(fn func(ctx context.Context, a Access) error) ServiceOption {
	return func(o *service.Options) { o.Authorize = fn }
}

// LongLeases lets remote clients use TTLs above MaxLeaseTTL. Clients that abandon such leases can
// use up the limit on leases for good, so allow this only to clients that you trust.
func LongLeases() ServiceOption { return func(o *service.Options) { o.LongLeases = true } }

// RegisterClient mounts the services for reading and writing data on the application's gRPC server.
// The server's interceptors authenticate the callers, and Authorize decides what each caller may
// do. Without Authorize, every caller may read and write everything.
//
// Call RegisterClient before Serve. It returns ErrAlreadyRegistered if the server already has these
// services. After Close, their methods return UNAVAILABLE.
func (db *DB) RegisterClient(s grpc.ServiceRegistrar, opts ...ServiceOption) error {
	if err := service.Register(s, serviceBackend{db}, db.serviceOptions(opts)); err != nil {
		return fmt.Errorf("replkv: RegisterClient: %w", err)
	}
	return nil
}

// RegisterAdmin mounts the service for administering the store: status, members, backups, upgrades
// and compaction. Its callers can read all data and remove members, so mount it on a server that only
// operators can reach, or pass Authorize. See RegisterClient.
//
// If RegisterClient is called with the same s, the deprecated KV.Compact and compactions in KV.Write
// work there too. The Authorize of RegisterAdmin decides about them. An interceptor that recognizes
// administration by the service's name does not see them, so pass Authorize in that case.
//
// The service refuses callers that present the certificate of a removed member, until another
// operator adds that member again. This needs format 2 at the time of the removal.
func (db *DB) RegisterAdmin(s grpc.ServiceRegistrar, opts ...ServiceOption) error {
	o := db.serviceOptions(opts)
	authorize := o.Authorize
	o.Authorize = func(ctx context.Context, a Access) error {
		if authorize != nil {
			if err := authorize(ctx, a); err != nil {
				return err
			}
		}
		return db.refuseRemoved(ctx, a)
	}
	if err := service.RegisterAdmin(s, serviceBackend{db}, o); err != nil {
		return fmt.Errorf("replkv: RegisterAdmin: %w", err)
	}
	return nil
}

func (db *DB) serviceOptions(opts []ServiceOption) service.Options {
	o := service.Options{Admins: &db.admins}
	for _, opt := range opts {
		opt(&o)
	}
	return o
}

// ServeHealth keeps the status of services on the application's gRPC health server up to date. Once
// this member has caught up after Open, the status is SERVING while it knows the leader. If no
// services are given, those of RegisterClient and RegisterAdmin are used. The service "" stands for
// the whole server.
func (db *DB) ServeHealth(h *health.Server, services ...string) {
	if len(services) == 0 {
		services = service.Names()
	}
	set := func(serving bool) {
		status := grpc_health_v1.HealthCheckResponse_NOT_SERVING
		if serving {
			status = grpc_health_v1.HealthCheckResponse_SERVING
		}
		for _, s := range services {
			h.SetServingStatus(s, status)
		}
	}
	set(false)
	db.background(func() { db.keepHealth(set) })
}

func (db *DB) keepHealth(set func(serving bool)) {
	defer set(false)
	for ready, served := false, false; db.ctx.Err() == nil; {
		leadership := db.node.Leadership()
		if !ready {
			ctx, cancel := context.WithTimeout(db.ctx, db.cfg.RequestTimeout)
			ready = db.node.Barrier(ctx, db.ctx) == nil
			cancel()
		}
		id, _, _ := db.node.Leader()
		if now := ready && id != ""; now != served && db.ctx.Err() == nil {
			set(now)
			served = now
		}
		wait.Pause(db.ctx, leadership.Done(), time.Second)
	}
}

// caller describes where a request comes from: the application itself, or a remote client,
// identified by its certificate and address.
func caller(ctx context.Context) string {
	p, ok := peer.FromContext(ctx)
	if !ok || p.Addr == nil {
		return "application"
	}
	name := p.Addr.String()
	if cert := callerCertificate(ctx); cert != nil {
		name = fmt.Sprintf("%s (%s)", name, cert.Subject)
	}
	return name
}

// serviceBackend implements the client services. In addition to the DB's own methods, it provides
// those of the Cluster service and the sessions of remote clients (remote.go).
type serviceBackend struct{ *DB }

func (b serviceBackend) Backup(ctx context.Context, w io.Writer, opts ...ReadOption) error {
	_, err := b.DB.Backup(ctx, w, opts...)
	return err
}

// Status extends DB.Status with the cluster's ID, and whether this member can
// currently serve a linearizable read.
func (b serviceBackend) Status(ctx context.Context) (*replkvv1.StatusResponse, error) {
	patience := b.cfg.ElectionTimeout
	if end, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(end)/2) // the caller needs the answer most when there is no leader
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	ready := b.Ready(ctx) == nil
	s, facts := b.status()
	out, cluster := s.toProto(facts), b.group.Cluster()
	out.Ready, out.Cluster = ready, cluster[:]
	return out, nil
}

func (s *Status) toProto(f *verdict.Facts) *replkvv1.StatusResponse {
	out := &replkvv1.StatusResponse{Id: s.ID, Address: s.Addr, Role: s.Role, LeaderId: s.LeaderID, LeaderAddress: s.LeaderAddr,
		Term: s.Term, CommitIndex: s.CommitIndex, AppliedIndex: s.AppliedIndex, LastLogIndex: s.LastLogIndex,
		Revision: int64(s.Revision), CompactedRevision: int64(s.CompactedRevision),
		LastContact: timeToProto(s.LastContact), StateBytes: s.StateBytes, LogBytes: s.LogBytes, Disk: s.Disk,
		MembershipIndex: s.MembershipIndex, MayVote: s.MayVote, Leases: int64(s.Leases), QuotaBytes: s.QuotaBytes, QuotaExceeded: s.QuotaExceeded, Error: errorText(s.Err),
		CertificateExpires: timeToProto(s.CertificateExpires), Version: s.Version, Format: uint32(s.Format), NewestFormat: uint32(s.NewestFormat),
		Damage: errorText(s.Scrub.Damage), Upkeep: s.upkeep(), Health: string(s.Health.State), HealthReason: strings.ToValidUTF8(s.Health.Reason, "\uFFFD")}
	out.HealthCause, out.HealthAdvice = string(s.Health.Cause), strings.ToValidUTF8(s.Health.Advice, "\uFFFD")
	out.Corrupt, out.AwaitsAdd, out.DiskLacks = verdict.Corruption(f) != nil, f.AwaitsAdd(), string(f.Lacks)
	if a := s.Archive; a.Enabled {
		out.Archive = &replkvv1.ArchiveStatus{Uploading: a.Uploading, Timeline: a.Timeline, LagMillis: a.Lag.Milliseconds(), Revision: int64(a.Newest.Revision),
			BaseRevision: int64(a.Base.Revision), BaseTime: timeToProto(a.Base.Time), Gaps: int64(a.Gaps), Error: errorText(a.Err)}
	}
	if e := s.LastElection; !e.At.IsZero() {
		out.LastElection = &replkvv1.Election{At: timeToProto(e.At), Term: e.Term, LeaderId: e.LeaderID, Reason: e.Reason}
	}
	for i, m := range s.Members {
		out.Members = append(out.Members, &replkvv1.Member{Id: m.ID, Address: m.Addr, Voter: !m.Nonvoter,
			Peer: &replkvv1.PeerState{LastError: errorText(m.LastError), LastContact: timeToProto(m.LastContact),
				MatchIndex: m.MatchIndex, Lag: m.Lag, Spare: m.Spare, Down: m.Down, Version: m.Version, NewestFormat: uint32(m.NewestFormat),
				Fault: string(f.Members[i].Fault(f.Now, f.ElectionTimeout))}})
	}
	return out
}

func (s *Status) upkeep() *replkvv1.Upkeep {
	c, r := &s.Comparison, &s.Repair
	out := &replkvv1.Upkeep{Scrubbing: s.Scrub.Running, DoneBytes: s.Scrub.DoneBytes, TotalBytes: s.Scrub.TotalBytes, ScrubPassed: timeToProto(s.Scrub.Passed),
		ComparedItems: c.Items, Agreed: timeToProto(c.Agreed), DataAgreed: timeToProto(c.DataAgreed), Unknown: strings.ToValidUTF8(c.Unknown, "\uFFFD"),
		Difference: errorText(c.Difference), Repairing: r.Running, Repairs: int64(r.Repairs), RepairError: errorText(r.Err)}
	for _, dir := range r.Kept {
		out.Kept = append(out.Kept, strings.ToValidUTF8(dir, "\uFFFD"))
	}
	return out
}

func timeToProto(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

// errorText returns the text of err as valid UTF-8, which a proto3 string requires.
func errorText(err error) string {
	if err == nil {
		return ""
	}
	return strings.ToValidUTF8(err.Error(), "\uFFFD")
}

// refuseRemoved returns an error if the caller presents the certificate of a removed member. A
// certificate that is also valid for a current member is accepted.
func (db *DB) refuseRemoved(ctx context.Context, a Access) error {
	ids := db.cfg.memberIDs(callerCertificate(ctx))
	if len(ids) == 0 {
		return nil
	}
	if a.Op != "Status" { // Status must answer quickly without a leader
		// The removal may not have been applied here yet. Without a leader, the local state has to do,
		// because operators need a backup most of all then.
		wait, cancel := context.WithTimeout(ctx, db.cfg.ElectionTimeout)
		_ = db.node.Barrier(wait, db.ctx)
		cancel()
	}
	var refusal error
	for _, id := range ids {
		if m, ok := db.state.Member(id); ok && m.Added > 0 {
			return nil
		}
		//lint:ignore SA1019 replkv itself may use it
		removed, err := db.state.Removed(id)
		if err != nil && (a.Op != "Status" || !errors.Is(err, ErrCorrupt)) { // Status must tell of the damage
			return err
		}
		if removed {
			refusal = fmt.Errorf("the certificate belongs to member %q, which was removed; another operator can add that member again", id)
		}
	}
	return refusal
}

// callerCertificate returns the certificate of a remote caller, or nil.
func callerCertificate(ctx context.Context) *x509.Certificate {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok && len(info.State.PeerCertificates) > 0 {
			return info.State.PeerCertificates[0]
		}
	}
	return nil
}

// memberIDs returns the member IDs that a certificate, which may be nil, is valid for.
func (c *Config) memberIDs(cert *x509.Certificate) []string {
	switch {
	case cert == nil:
		return nil
	case c.PeerID == nil:
		return cert.DNSNames
	}
	if id, err := c.PeerID(cert); err == nil {
		return []string{id}
	}
	return nil
}
