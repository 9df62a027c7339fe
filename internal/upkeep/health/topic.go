package health

import "strings"

// Topic is the anchor of the section of docs/troubleshooting.md that belongs to an advice. Released
// programs print these, so none may be removed from that page.
type Topic string

// These are the topics.
const (
	TopicNoAnswer    Topic = "no-member-answers"
	TopicSecret      Topic = "a-wrong-secret-or-certificate"
	TopicNoQuorum    Topic = "no-quorum"
	TopicDown        Topic = "a-member-is-down"
	TopicLostDisk    Topic = "a-disk-is-lost"
	TopicJoin        Topic = "a-member-does-not-join"
	TopicNetwork     Topic = "members-cannot-reach-each-other"
	TopicTwoClusters Topic = "there-are-two-clusters"
	TopicDisk        Topic = "a-disk-is-full-or-stalled"
	TopicQuota       Topic = "the-quota-is-exceeded"
	TopicSlow        Topic = "writes-are-slow"
	TopicElections   Topic = "the-leader-keeps-changing"
	TopicBehind      Topic = "a-member-is-catching-up-or-not-ready"
	TopicDamage      Topic = "a-member-has-damaged-files"
	TopicDifference  Topic = "members-differ"
	TopicArchive     Topic = "the-archive-lags"
	TopicCertificate Topic = "a-certificate-expires"
	TopicLeases      Topic = "there-are-too-many-leases"
	TopicLateExpiry  Topic = "keys-expire-late"
	TopicOther       Topic = "other-messages"
)

// Link returns the address of the section, or "" for no topic.
func (t Topic) Link() string {
	if t == "" {
		return ""
	}
	return "https://github.com/replkv/replkv/blob/main/docs/troubleshooting.md#" + string(t)
}

var topicOfCause = map[Cause]Topic{
	CauseStopped: TopicDown, CauseStopping: TopicDown, CauseNotReady: TopicBehind, CauseCatchingUp: TopicBehind,
	CauseNotJoined: TopicJoin, CauseAddress: TopicJoin, CauseElection: TopicElections, CauseNoQuorum: TopicNoQuorum,
	CauseNoLeader: TopicNetwork, CauseUnreachable: TopicNetwork, CauseSlow: TopicSlow, CauseDamage: TopicDamage, CauseDifference: TopicDifference,
	CauseQuota: TopicQuota, CauseDisk: TopicDisk, CauseCertificate: TopicCertificate, CauseArchive: TopicArchive, CauseLeases: TopicLeases,
	CauseTwoClusters: TopicTwoClusters,
}

var topicOfFault = map[Fault]Topic{
	FaultSecret: TopicSecret, FaultCredentials: TopicSecret, FaultCertificate: TopicSecret, FaultEmpty: TopicLostDisk,
	FaultOtherCluster: TopicTwoClusters, FaultOtherLineage: TopicTwoClusters, FaultEnvironment: TopicJoin, FaultAddress: TopicNetwork,
}

// topic returns the section for a verdict, as far as its cause and reason tell it.
func (v Verdict) topic() Topic {
	switch t := topicOfCause[v.Cause]; {
	case v.Advice == "":
		return ""
	case v.State == Healthy, AboutSpace(v.Reason): // a healthy member advises only about a state that it has kept
		return TopicDamage
	case strings.HasPrefix(v.Reason, expireLate), strings.Contains(v.Reason, Clearing):
		return TopicLateExpiry
	case t != "":
		return t
	}
	return TopicOther
}

// TopicOf returns the section for the verdict that Judge has made of the facts.
func TopicOf(v Verdict, f *Facts) Topic {
	t := v.topic()
	switch {
	case v.Cause == CauseQuota && f.Lacks != "":
		return TopicDisk
	case v.Cause == CauseMember && strings.HasPrefix(v.Reason, f.Leader.Problem.Text) && f.Leader.Problem.aboutSpace():
		return TopicDamage
	case v.Cause == CauseNoQuorum, len(f.voteless(v.Cause)) > 0:
		return topicOfOutage(f.absentVoters())
	case v.Cause == CauseMember && t == TopicOther:
		for i := range f.Members {
			if p := &f.Members[i]; f.Down(p) {
				return f.absent(p).topic()
			}
		}
	}
	return t
}

func (a absent) topic() Topic {
	if t := topicOfFault[a.fault]; t != "" {
		return t
	}
	return TopicDown
}

// topicOfOutage prefers a mistake in the settings of a voter that runs, because nothing is lost
// then.
func topicOfOutage(voters []absent) Topic {
	for _, a := range voters {
		if t := a.topic(); t != TopicDown && t != TopicLostDisk {
			return t
		}
	}
	return TopicNoQuorum
}
