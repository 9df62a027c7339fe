package health

import "fmt"

// Voters counts the voters of a cluster, and those of them that answer.
type Voters struct{ All, Up int }

// Add counts a voter.
func (v *Voters) Add(up bool) {
	v.All++
	if up {
		v.Up++
	}
}

// Quorum returns how many voters are needed.
func (v Voters) Quorum() int { return v.All/2 + 1 }

// HasQuorum reports whether enough voters answer.
func (v Voters) HasQuorum() bool { return v.Up >= v.Quorum() }

func (v Voters) String() string { return fmt.Sprintf("%d of %d voters answer", v.Up, v.All) }

// Losses describes how many more voters may fail. cluster is what the text calls the cluster.
func (v Voters) Losses(cluster string) string {
	switch spare := v.Up - v.Quorum(); {
	case spare <= 0:
		return "the next loss stops " + cluster
	case v.Up < v.All:
		return fmt.Sprintf("%d more may fail", spare)
	default:
		return fmt.Sprintf("%d may fail", spare)
	}
}
