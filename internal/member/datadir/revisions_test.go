package datadir

import (
	"testing"
	"time"
)

func TestReachRisesWithTheTime(t *testing.T) {
	backup := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	r := Reach{Revision: 7, Millis: backup.UnixMilli()}
	for _, age := range []time.Duration{-23 * time.Hour, 0, time.Second, 20 * 365 * 24 * time.Hour} {
		if a, b := r.At(backup.Add(age)), r.At(backup.Add(age+time.Second)); b.Revision-a.Revision < 200_000 {
			t.Errorf("at an age of %v, a second adds %d revisions", age, b.Revision-a.Revision)
		}
	}
	if got := r.At(time.Unix(0, 0)).Revision; got != r.Revision {
		t.Errorf("a clock that is far behind leads to revision %d", got)
	}
	if got := r.At(backup.AddDate(5000, 0, 0)).Revision; got > 1<<48 {
		t.Errorf("a clock that is far ahead leads to revision %d", got)
	}
}

func TestRevisionsStayExactInJSON(t *testing.T) {
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	r := Reach{Revision: 1, Millis: now.UnixMilli()}
	for range 1000 {
		now = now.AddDate(1, 0, 0)
		r = r.Bootstrapped().At(now).At(now) // once for the archive, and once for the first command
	}
	if r.Revision >= 1<<53 {
		t.Errorf("the revision is %d", r.Revision)
	}
}
