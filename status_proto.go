package replkv

import (
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/upkeep/health"
)

// toProto converts the status for the Cluster service. f has the facts behind its verdict.
func (s *Status) toProto(f *health.Facts) *replkvv1.StatusResponse {
	out := &replkvv1.StatusResponse{
		Id:                 s.ID,
		Address:            s.Addr,
		Role:               s.Role,
		LeaderId:           s.LeaderID,
		LeaderAddress:      s.LeaderAddr,
		Term:               s.Term,
		CommitIndex:        s.CommitIndex,
		AppliedIndex:       s.AppliedIndex,
		LastLogIndex:       s.LastLogIndex,
		Revision:           int64(s.Revision),
		CompactedRevision:  int64(s.CompactedRevision),
		LastContact:        timeToProto(s.LastContact),
		StateBytes:         s.StateBytes,
		LogBytes:           s.LogBytes,
		Disk:               s.Disk,
		MembershipIndex:    s.MembershipIndex,
		MayVote:            s.MayVote,
		Leases:             int64(s.Leases),
		QuotaBytes:         s.QuotaBytes,
		QuotaExceeded:      s.QuotaExceeded,
		Error:              errorText(s.Err),
		CertificateExpires: timeToProto(s.CertificateExpires),
		Version:            s.Version,
		Format:             uint32(s.Format),
		NewestFormat:       uint32(s.NewestFormat),
		Damage:             errorText(s.Scrub.Damage),
		Upkeep:             s.upkeep(),
		Health:             string(s.Health.State),
		HealthReason:       validText(s.Health.Reason),
		HealthCause:        string(s.Health.Cause),
		HealthAdvice:       validText(s.Health.Advice),
		Corrupt:            health.Corruption(f) != nil,
		AwaitsAdd:          f.AwaitsAdd(),
		DiskLacks:          string(f.Lacks),
	}
	if a := s.Archive; a.Enabled {
		out.Archive = &replkvv1.ArchiveStatus{
			Uploading:    a.Uploading,
			Timeline:     a.Timeline,
			LagMillis:    a.Lag.Milliseconds(),
			Revision:     int64(a.Newest.Revision),
			BaseRevision: int64(a.Base.Revision),
			BaseTime:     timeToProto(a.Base.Time),
			Gaps:         int64(a.Gaps),
			Error:        errorText(a.Err),
		}
	}
	if e := s.LastElection; !e.At.IsZero() {
		out.LastElection = &replkvv1.Election{At: timeToProto(e.At), Term: e.Term, LeaderId: e.LeaderID, Reason: e.Reason}
	}
	for i, m := range s.Members {
		out.Members = append(out.Members, &replkvv1.Member{
			Id:      m.ID,
			Address: m.Addr,
			Voter:   !m.Nonvoter,
			Peer: &replkvv1.PeerState{
				LastError:    errorText(m.LastError),
				LastContact:  timeToProto(m.LastContact),
				MatchIndex:   m.MatchIndex,
				Lag:          m.Lag,
				Spare:        m.Spare,
				Down:         m.Down,
				Zone:         m.Zone,
				Version:      m.Version,
				NewestFormat: uint32(m.NewestFormat),
				Fault:        string(f.Members[i].Fault(f.Now, f.ElectionTimeout)),
			},
		})
	}
	return out
}

func (s *Status) upkeep() *replkvv1.Upkeep {
	c, r := &s.Comparison, &s.Repair
	out := &replkvv1.Upkeep{
		Scrubbing:     s.Scrub.Running,
		DoneBytes:     s.Scrub.DoneBytes,
		TotalBytes:    s.Scrub.TotalBytes,
		ScrubPassed:   timeToProto(s.Scrub.Passed),
		ComparedItems: c.Items,
		Agreed:        timeToProto(c.Agreed),
		DataAgreed:    timeToProto(c.DataAgreed),
		Unknown:       validText(c.Unknown),
		Difference:    errorText(c.Difference),
		Repairing:     r.Running,
		Repairs:       int64(r.Repairs),
		RepairError:   errorText(r.Err),
	}
	for _, dir := range r.Kept {
		out.Kept = append(out.Kept, validText(dir))
	}
	return out
}

func timeToProto(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

// validText returns s as valid UTF-8, which a proto3 string requires.
func validText(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return validText(err.Error())
}
