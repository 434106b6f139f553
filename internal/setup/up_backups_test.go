package setup

import (
	"context"
	"errors"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

func TestUpRetriesBackups(t *testing.T) {
	noRole, invalid := cluster.Errorf(cluster.CodeConflict, "no role"), cluster.Errorf(cluster.CodeBadRequest, "invalid")
	for name, c := range map[string]struct {
		wait    time.Duration
		results []error
		want    error
	}{
		"late role": {time.Hour, []error{noRole, noRole, nil}, nil},
		"no role":   {0, []error{noRole}, &cluster.Error{Code: cluster.CodeUnreachable}},
		"bad input": {time.Hour, []error{invalid}, invalid},
	} {
		u, calls := upRun{Setup: newFakeHost(t).Setup, UpOptions: UpOptions{Wait: c.wait}}, 0
		u.hosts.File.Backups = config.PlannedBackups{Repository: "azure://acme/b", Identity: true, ClientID: "id"}
		u.EnableBackups = func(_ context.Context, req api.BackupOnRequest) error {
			if req != (api.BackupOnRequest{Store: "azure://acme/b", Identity: true, ClientID: "id"}) {
				t.Errorf("%s: request %+v", name, req)
			}
			calls++
			return c.results[calls-1]
		}
		if err := u.enableBackups(t.Context(), 0); !errors.Is(err, c.want) || calls != len(c.results) {
			t.Errorf("%s: got %v after %d calls", name, err, calls)
		}
	}
}
