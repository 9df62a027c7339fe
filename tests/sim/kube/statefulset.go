package kube

// ParallelSet is one round of the controller of a StatefulSet with the policy Parallel
// (pkg/controller/statefulset/stateful_set_control.go in Kubernetes). An update waits only until
// the pods with higher ordinals are ready. It ignores the other pods, the disruption budget, and in
// many releases also minReadySeconds.
func ParallelSet(spec Spec, pods []Pod) (a Actions) {
	byOrdinal := map[int]Pod{}
	for _, p := range pods {
		if byOrdinal[p.Number] = p; p.Number >= spec.Replicas && !p.Terminating {
			a.Delete = append(a.Delete, p.Number)
		}
	}
	for n := range spec.Replicas {
		if _, exists := byOrdinal[n]; !exists {
			a.Create = append(a.Create, Pod{Number: n, Revision: spec.Revision})
		}
	}
	for n := spec.Replicas - 1; n >= 0; n-- {
		p, exists := byOrdinal[n]
		if exists && p.Revision != spec.Revision && !p.Terminating {
			a.Delete = append(a.Delete, n)
			break
		}
		if !p.healthy() {
			break
		}
	}
	return a
}
