package cluster

import (
	"fmt"
	"net/http"
	"net/http/httptest"

	"github.com/replkv/replkv"
)

// CheckHealthy returns an error unless db's verdict is healthy and both of its probes pass.
func CheckHealthy(db *replkv.DB) error {
	s := db.Status()
	if s.Health.State != replkv.Healthy {
		return fmt.Errorf("member %s is %v", s.ID, s.Health)
	}
	for _, path := range []string{"/livez", "/readyz"} {
		w := httptest.NewRecorder()
		if db.HealthHandler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil)); w.Code != http.StatusOK {
			return fmt.Errorf("%s of member %s fails: %s", path, s.ID, w.Body)
		}
	}
	return nil
}
