package replkvcertmagic_test

import "testing"

// A program looks whether there is a root, and then installs its own. Both calls of Store return
// nil.
func TestAuthorityStoredKeyFirstIsWritten(t *testing.T) {
	for name, loads := range map[string]bool{"control": false, "after a Load": true} {
		t.Run(name, func(t *testing.T) {
			withServers(t, func(t *testing.T, c *servers) {
				ctx, s := t.Context(), c.at[0]
				_, _, err := loadOrGenRoot(ctx, c.at[1], "old")
				check(t, err)
				if loads {
					_, err := s.Load(ctx, rootCert)
					check(t, err)
				}
				check(t, s.Store(ctx, rootKey, []byte("new")))
				check(t, s.Store(ctx, rootCert, []byte("new")))
				wantPair(t, c.at[2], rootCert, rootKey)
			})
		})
	}
}
