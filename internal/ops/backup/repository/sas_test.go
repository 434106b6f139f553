package repository

import (
	"errors"
	"testing"
	"time"

	"pgha/internal/base/azure"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/errtest"
)

func TestSASRenewalAndWarning(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	for _, tc := range []struct {
		age, sinceFailure time.Duration
		due               bool
		problem           string
	}{
		{59 * time.Minute, 0, false, ""},
		{time.Hour, 0, true, ""},
		{-time.Hour, 0, true, ""}, // the clock was set back
		{7 * day, 0, true, ""},
		{23 * time.Hour, time.Minute, true, ""},
		{day, 10 * time.Second, false, "cannot be renewed: outage"},
		{6 * day, 10 * time.Second, true, "no valid SAS"},
	} {
		s := sasState{Scope: SASScope{Key: pgbackrest.IdentityKey("")},
			SAS: azure.SAS{Issued: now.Add(-tc.age), Expires: now.Add(6*day - tc.age)}}
		if tc.sinceFailure != 0 {
			s.failure, s.failedAt = errors.New("outage"), now.Add(-tc.sinceFailure)
		}
		if s.isDue(now) != tc.due || !errtest.Matches(s.problem(now), tc.problem) {
			t.Errorf("%+v: due %t, problem %v", tc, s.isDue(now), s.problem(now))
		}
	}
	if (sasState{Scope: SASScope{Key: pgbackrest.Key{Secret: "a2V5"}}}).isDue(now) {
		t.Error("a repository with a key would contact the metadata service")
	}
}
