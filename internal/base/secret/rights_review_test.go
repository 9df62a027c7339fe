package secret

import (
	"fmt"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

// BenchmarkAuthorize does what gate.Authorize does for each operation of a batch. "kept" is the control.
func BenchmarkAuthorize(b *testing.B) {
	for _, n := range []int{2, 200} {
		r := Rights{Name: "app", Expires: time.Now().Add(time.Hour)}
		for i := range n {
			r.Write = append(r.Write, fmt.Sprintf("tenants/%04d/", i))
		}
		a, _ := Parse(Generate())
		text, _ := a.Issue(r)
		cert, _, err := parseCredential(text)
		if err != nil {
			b.Fatal(err)
		}
		access := kv.Access{Kind: kv.AccessWrite, Op: "Set", Ranges: []kv.Range{kv.Key("tenants/0000/k")}}
		b.Run(fmt.Sprint(n, " prefixes parsed"), func(b *testing.B) {
			for b.Loop() {
				RightsOf(cert.Leaf).Allow(access)
			}
		})
		b.Run(fmt.Sprint(n, " prefixes kept"), func(b *testing.B) {
			for b.Loop() {
				r.Allow(access)
			}
		})
	}
}
