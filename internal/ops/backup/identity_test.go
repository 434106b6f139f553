package backup

import (
	"errors"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/azure"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/pgbackrest"
)

func errorMatches(err error, want string) bool {
	return err == nil && want == "" || err != nil && want != "" && strings.Contains(err.Error(), want)
}

func TestIdentityRequest(t *testing.T) {
	const store, id = "azure://acme/backups", "abcdef01-1111-1111-1111-111111111111"
	key, identity := pgbackrest.Key{Secret: "a2V5"}, pgbackrest.IdentityKey(id)
	for _, tc := range []struct {
		before, want pgbackrest.Key
		req          api.BackupOnRequest
		err          string
	}{
		{before: key, want: identity, req: api.BackupOnRequest{Store: store, Identity: true, ClientID: strings.ToUpper(id)}},
		{before: identity, want: identity, req: api.BackupOnRequest{Store: store, Keep: 30}},
		{before: identity, want: key, req: api.BackupOnRequest{Store: store, Key: key.Secret}},
		{before: identity, req: api.BackupOnRequest{Store: "azure://other/backups"}, err: "--identity"},
		{req: api.BackupOnRequest{Store: store, ClientID: id}, err: "add --identity"},
		{req: api.BackupOnRequest{Store: store, Identity: true, ClientID: id + "\n"}, err: "UUID"},
		{req: api.BackupOnRequest{Store: store, Identity: true, Key: key.Secret}, err: "needs no key"},
		{req: api.BackupOnRequest{Store: "file:///mnt/store", Identity: true}, err: "only with a repository in Azure"},
	} {
		before := storedSettings{On: true, Settings: Settings{Store: store}, Secrets: Secrets{Key: tc.before}}
		next, _, err := before.applyRequest(tc.req, time.Now())
		if !errorMatches(err, tc.err) || err == nil && (next.Secrets.Key != tc.want || decideFormer(before, next) != before.Former) {
			t.Errorf("%+v: got %+v, %v", tc.req, next.Secrets.Key, err)
		}
	}
}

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
		s := sasState{Scope: sasScope{Key: pgbackrest.IdentityKey("")},
			SAS: azure.SAS{Issued: now.Add(-tc.age), Expires: now.Add(6*day - tc.age)}}
		if tc.sinceFailure != 0 {
			s.failure, s.failedAt = errors.New("outage"), now.Add(-tc.sinceFailure)
		}
		if s.isDue(now) != tc.due || !errorMatches(s.problem(now), tc.problem) {
			t.Errorf("%+v: due %t, problem %v", tc, s.isDue(now), s.problem(now))
		}
	}
	if (sasState{Scope: sasScope{Key: pgbackrest.Key{Secret: "a2V5"}}}).isDue(now) {
		t.Error("a repository with a key would contact the metadata service")
	}
}

func TestDecideIdentitySupport(t *testing.T) {
	older, down := errors.New("n2 does not know the task"), errors.New("connection refused")
	for _, tc := range []struct {
		role   cluster.NodeRole
		result error
		inUse  bool
		want   string
	}{
		{cluster.RoleData, nil, false, ""},
		{cluster.RoleData, older, true, "pgha upgrade"},
		{cluster.RoleWitness, older, false, "pgha upgrade"},
		{cluster.RoleData, down, false, "does not answer"},
		{cluster.RoleData, down, true, ""},
		{cluster.RoleWitness, down, false, ""},
	} {
		if err := decideIdentitySupport(cluster.Member{Name: "n2", Role: tc.role}, tc.result, tc.inUse); !errorMatches(err, tc.want) {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}

func TestRecoveryReplacesIdentityOfFormerRepositories(t *testing.T) {
	lost, key := Secrets{Key: pgbackrest.IdentityKey("lost")}, Secrets{Key: pgbackrest.Key{Secret: "a2V5"}}
	k := RecoveryKey{Secrets: Secrets{Key: pgbackrest.IdentityKey("new")}}
	got := k.restoredSettings(storedSettings{Secrets: lost, Former: [maxFormerRepos]location{{Secrets: lost}, {Secrets: key}}},
		true, time.Now())
	if got.Secrets != k.Secrets || got.Former[0].Secrets != k.Secrets || got.Former[1].Secrets != key {
		t.Errorf("got %+v", got)
	}
}
