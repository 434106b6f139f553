package enable

import (
	"errors"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/reasons"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/errtest"
)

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
		before := settings.Stored{On: true, Settings: settings.Settings{Store: store}, Secrets: settings.Secrets{Key: tc.before}}
		next, _, err := applyRequest(before, tc.req, time.Now())
		changesOnlyKey := next.Secrets.Key == tc.want && settings.DecideFormer(before, next) == before.Former
		if !errtest.Matches(err, tc.err) || (err == nil && !changesOnlyKey) {
			t.Errorf("%+v: got %+v, %v", tc.req, next.Secrets.Key, err)
		}
	}
}

func TestDecideIdentitySupport(t *testing.T) {
	older, down := reasons.UnknownTask.Attach(errors.New("n2 does not know the task")), errors.New("connection refused")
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
		if err := decideIdentitySupport(cluster.Member{Name: "n2", Role: tc.role}, tc.result, tc.inUse); !errtest.Matches(err, tc.want) {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}
