// Package kube models the decisions of Kubernetes' controllers as pure functions. It sees what they
// see: pods, their readiness, and time. Where releases differ, it takes the behaviour that is worse
// for a store.
package kube

import "time"

// Settings contains what a manifest says, including the defaults of the fields that it leaves out.
type Settings struct {
	// Stateful means a StatefulSet with the policy Parallel and volumes. Otherwise it is a
	// Deployment with emptyDir.
	Stateful bool
	Replicas int

	MaxSurge, MaxUnavailable int           // of a Deployment's rolling update
	MinReady                 time.Duration // minReadySeconds
	Budget                   int           // maxUnavailable of the PodDisruptionBudget
	Grace                    time.Duration // terminationGracePeriodSeconds
	Toleration               time.Duration // how long a pod stays on an unreachable node
	Readiness                Probe
	ReplaceAfter             time.Duration // the store's setting, or 0
}

// These are the settings of deployment.yaml and kubernetes.yaml in examples/recipes.
var (
	Deployment = Settings{Replicas: 3, MaxSurge: 1, MinReady: 10 * time.Second, Budget: 1, Grace: 30 * time.Second,
		Toleration: 30 * time.Second, Readiness: readiness, ReplaceAfter: 8 * time.Second}
	StatefulSet = Settings{Stateful: true, Replicas: 3, Budget: 1, Grace: 30 * time.Second,
		Toleration: 300 * time.Second, Readiness: readiness}

	readiness = Probe{Period: 10 * time.Second, Timeout: 5 * time.Second, Successes: 1, Failures: 3}
)

// NodeGrace is how long the pods of a dead node keep their last readiness
// (--node-monitor-grace-period).
const NodeGrace = 50 * time.Second

// Spec is what the owner of an application asks for.
type Spec struct{ Replicas, Revision int }

// Pod is what the API server knows about a pod.
type Pod struct {
	Number      int // identifies the pod; in a StatefulSet, it is the ordinal
	Revision    int
	Pending     bool // no container has started yet
	Ready       bool
	ReadyFor    time.Duration
	Terminating bool
}

func (p Pod) active() bool  { return !p.Terminating }
func (p Pod) healthy() bool { return p.Ready && !p.Terminating }

func (s Settings) available(p Pod) bool { return p.healthy() && p.ReadyFor >= s.MinReady }

// Actions is what a controller does in one round.
type Actions struct {
	Create []Pod // with a Revision, and in a StatefulSet with a Number
	Delete []int // the Numbers of pods
}

// Complete reports whether the application has exactly the requested pods, and all are available.
// Like "kubectl rollout status", it does not wait for terminating pods.
func (s Settings) Complete(spec Spec, pods []Pod) bool {
	done := count(pods, func(p Pod) bool { return p.Revision == spec.Revision && s.available(p) })
	return done == spec.Replicas && done == count(pods, Pod.active)
}

func count(pods []Pod, match func(Pod) bool) (n int) {
	for _, p := range pods {
		if match(p) {
			n++
		}
	}
	return n
}
