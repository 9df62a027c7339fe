package health

import (
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/rpc/dial"
	"github.com/replkv/replkv/kv"
)

// Fault says why a member that is running does not answer. It is "" if nothing shows that the
// member runs. Its values are part of a member's status.
type Fault string

// These are the faults of a running member.
const (
	FaultSecret       Fault = "secret"
	FaultCredentials  Fault = "credentials" // it uses another kind of them
	FaultCertificate  Fault = "certificate"
	FaultEmpty        Fault = "empty" // its directory belongs to no cluster
	FaultOtherCluster Fault = "other cluster"
	FaultOtherLineage Fault = "other lineage"
	FaultEnvironment  Fault = "other environment" // its name for the cluster does not resolve to the caller
	FaultAddress      Fault = "address"           // it calls others, but does not answer at its own address
	FaultOldRelease   Fault = "old release"
)

// Fault returns why requests to the member fail although it runs.
func (p *Peer) Fault(now time.Time, timeout time.Duration) Fault {
	switch fault := faultOf(dial.ReasonOf(p.Err).Kind); {
	case p.Err == nil:
		return ""
	case fault == FaultOtherLineage, fault == FaultEnvironment:
		return fault
	case errors.Is(p.Refusal, kv.ErrWrongCluster):
		return FaultOtherCluster
	case errors.Is(p.Refusal, kv.ErrNoLeader): // the refusal of a member that has not joined
		return FaultEmpty
	case fault == "" && p.Refusal == nil && now.Sub(p.Called) < timeouts.RecentCall.Of(timeout):
		return FaultAddress
	default:
		return fault
	}
}

func faultOf(kind dial.Kind) Fault {
	switch kind {
	case dial.OtherSecret:
		return FaultSecret
	case dial.NoSecret, dial.NoTLS:
		return FaultCredentials
	case dial.BadCertificate, dial.RefusedCertificate:
		return FaultCertificate
	case dial.OtherLineage:
		return FaultOtherLineage
	case dial.OtherEnvironment:
		return FaultEnvironment
	}
	return "" // a connection is also Closed when the server dies
}

// text describes the fault. It is "" for one that this release does not know.
func (f Fault) text() string {
	return map[Fault]string{
		FaultSecret:       "it uses a different secret",
		FaultCredentials:  "it uses another kind of credentials",
		FaultCertificate:  "a certificate is refused",
		FaultEmpty:        "it has not joined yet",
		FaultOtherCluster: "another member or cluster answers at its address",
		FaultOtherLineage: "its data has another lineage, because the cluster was bootstrapped more than once",
		FaultEnvironment:  "it refuses this member's new address",
		FaultAddress:      "it is running, but does not answer at its address",
		FaultOldRelease:   "its release does not know the cluster's format",
	}[f]
}

// advice says what to do about the fault of the member id, whose address is addr. It is "" if text
// is.
func (f Fault) advice(id, addr string) string {
	switch f {
	case FaultSecret:
		return fmt.Sprintf("give all members the same secret: %s is running with a different one", id)
	case FaultCredentials:
		return fmt.Sprintf("give all members the same secret, or certificates to all: %s is running with another kind of credentials", id)
	case FaultCertificate:
		return fmt.Sprintf("correct the certificate of %s, or the authorities that it and the others trust", id)
	case FaultEmpty:
		return fmt.Sprintf("%s is running with an empty directory. Unless it has just been added, give it its own directory back", id)
	case FaultOtherCluster:
		return fmt.Sprintf("check which member listens at %s, and that %s runs there with its own directory", addr, id)
	case FaultOtherLineage:
		return fmt.Sprintf("the data of %s has another lineage: decide which is right, then stop the members with the other one, and move their directories away", id)
	case FaultEnvironment:
		return fmt.Sprintf("make the name in the Join of %s resolve to this member's address. If this directory is a copy, stop this member, and use a backup with another secret instead", id)
	case FaultAddress:
		return fmt.Sprintf("%s is running: check that it listens at %s, and that no firewall blocks that address", id, addr)
	case FaultOldRelease:
		return fmt.Sprintf("start %s with the release that the others run", id)
	}
	return ""
}
