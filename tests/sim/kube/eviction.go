package kube

// MayEvict reports whether the disruption budget lets a drain evict p, with the default policy
// IfHealthyBudget. A budget counts ready pods, so minReadySeconds does not delay a drain.
func (s Settings) MayEvict(spec Spec, pods []Pod, p Pod) bool {
	surplus := count(pods, Pod.healthy) - (spec.Replicas - s.Budget)
	switch {
	case p.Pending, p.Terminating:
		return true
	case !p.Ready:
		return surplus >= 0
	}
	return surplus > 0
}
