// Package input reads text as people write it, and as their editors and shells save it. An ordinary
// spelling gives the same result as a clean one. If a spelling is ambiguous, the error names the
// cause. The package also formats sizes and durations for people.
package input
