package kube

import "time"

// Probe contains the settings of a readiness probe.
type Probe struct {
	Period, Timeout     time.Duration
	Successes, Failures int // how many results in a row change the readiness
}

// Readiness is what a kubelet remembers of a container's probes. A container begins with the zero
// value.
type Readiness struct {
	Ready    bool
	contrary int // results in a row that differ from Ready
}

// After returns the readiness after one more probe.
func (p Probe) After(r Readiness, passed bool) Readiness {
	if passed == r.Ready {
		return Readiness{Ready: passed}
	}
	if r.contrary++; passed && r.contrary >= p.Successes || !passed && r.contrary >= p.Failures {
		return Readiness{Ready: passed}
	}
	return r
}

// Backoff returns how long a kubelet waits before it restarts a container that it has restarted so
// often before.
func Backoff(restarts int) time.Duration {
	if restarts == 0 {
		return 0
	}
	return min(10*time.Second<<min(restarts-1, 5), 5*time.Minute)
}
