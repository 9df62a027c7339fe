package kube

import (
	"cmp"
	"math/bits"
	"slices"
)

// Resize is one round of the Deployment controller (pkg/controller/deployment/rolling.go in
// Kubernetes). sizes has the size of each revision's ReplicaSet, and Resize returns the new sizes.
// Terminating pods count for nothing, so a rollout does not wait for their end.
func (s Settings) Resize(spec Spec, sizes []int, pods []Pod) []int {
	next, available := make([]int, max(len(sizes), spec.Revision+1)), map[int]int{}
	copy(next, sizes)
	total, allAvailable := 0, 0
	for rev, size := range next {
		available[rev] = min(size, count(pods, func(p Pod) bool { return p.Revision == rev && s.available(p) }))
		total, allAvailable = total+size, allAvailable+available[rev]
	}
	current := next[spec.Revision]
	if want := min(spec.Replicas, current+max(0, spec.Replicas+s.MaxSurge-total)); want != current {
		next[spec.Revision] = want
		return next
	}
	least := spec.Replicas - s.MaxUnavailable
	room := total - least - (current - available[spec.Revision])
	if room <= 0 {
		return next
	}
	shrink := func(by int, keep map[int]int) {
		for rev := range next {
			if n := min(by, next[rev]-keep[rev]); rev != spec.Revision && n > 0 {
				next[rev], by = next[rev]-n, by-n
			}
		}
	}
	shrink(room, available) // old pods that are not available go first
	shrink(allAvailable-least, nil)
	return next
}

// ReplicaSets is one round of the ReplicaSet controller. Among pods of equal rank, it deletes the
// first in pods.
func ReplicaSets(sizes []int, pods []Pod) (a Actions) {
	for rev, size := range sizes {
		own := slices.DeleteFunc(slices.Clone(pods), func(p Pod) bool { return p.Revision != rev || p.Terminating })
		for range size - len(own) {
			a.Create = append(a.Create, Pod{Revision: rev})
		}
		slices.SortStableFunc(own, func(a, b Pod) int { return cmp.Compare(rank(a), rank(b)) })
		for _, p := range own[:max(0, len(own)-size)] {
			a.Delete = append(a.Delete, p.Number)
		}
	}
	return a
}

// rank is low for the pods that are deleted first (ActivePodsWithRanks). Ages are compared on a
// logarithmic scale.
func rank(p Pod) int {
	switch {
	case p.Pending:
		return -2
	case !p.Ready:
		return -1
	}
	return bits.Len64(uint64(p.ReadyFor))
}
