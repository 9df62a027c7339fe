package dial

import "testing"

func TestTarget(t *testing.T) {
	for endpoint, want := range map[string]string{
		"a:1": "a:1", "[::1]:1": "[::1]:1", "unix:/run/a": "unix:/run/a", "dns:///a:1": "dns:///a:1",
		"unix:7000": "dns:///unix:7000", "[fe80::1%eth0]:1": "dns:///%5Bfe80::1%25eth0%5D:1",
	} {
		if got := Target(endpoint); got != want {
			t.Errorf("Target(%q) = %q, want %q", endpoint, got, want)
		}
	}
}
