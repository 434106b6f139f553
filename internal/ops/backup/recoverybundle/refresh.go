package recoverybundle

import (
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/patroni"
)

const (
	// bundleCheckInterval can be short, because the check reads only memory.
	bundleCheckInterval = time.Second
	bundleRetryDelay    = 3 * time.Second
	// bundleReportDelay is how long writes may fail before status reports it. Short failures are normal while PostgreSQL restarts.
	bundleReportDelay = time.Minute
)

// ExternalJob stores the recovery bundle when this node becomes the primary, and after every change of the cluster's
// settings, members, CA or passwords.
func (k *Keeper) ExternalJob() schedule.Job {
	var r bundleRefresher
	var v settings.Stored
	return schedule.Job{
		Name: "store the recovery bundle", Every: bundleCheckInterval,
		While: func() bool {
			v, _ = k.settings.Get()
			return needsBundle(v, k.n.World()) && k.n.AdmitsWriters() && k.knowsGeneration()
		},
		Run: func(ctx context.Context) error {
			r.refresh(bundleInputs(v, k.n.World()), time.Now(), func() error { return k.storeBundleIn(ctx, v) })
			k.n.ProblemContext(ctx, api.CodeRecoveryBundle, r.problem)
			return nil
		},
		Stop: func() {
			r = bundleRefresher{}
			k.n.Problem(api.CodeRecoveryBundle, nil)
		},
	}
}

// knowsGeneration is false until this node has learned its generation, which each bundle must name.
func (k *Keeper) knowsGeneration() bool { return k.generation().Number > 0 }

// needsBundle reports whether the external repository should have a bundle of the present state. It should not during a restore or the
// switch to another major version, because a new host could not finish either.
func needsBundle(v settings.Stored, w node.World) bool {
	return v.IsOnWithExternalRepo() && w.ArchiveSettled()
}

// bundleInputs returns the values whose change outdates a bundle. etcd's revision would not do: it grows with every heartbeat.
func bundleInputs(v settings.Stored, w node.World) []any {
	return []any{
		v, w.SettingsRev, w.View.ModRevisions[patroni.KeyConfig], w.Members, w.Secrets, w.CA, w.Credentials,
		w.Generation, w.RestoredAt, w.MajorChangedAt, w.NotifyRev, w.LDAPRev,
	}
}

// bundleRefresher holds the result of the last bundle write.
type bundleRefresher struct {
	inputs                []any // of the stored bundle; nil after a failure
	failingSince, retryAt time.Time
	problem               error
}

// refresh calls store unless the stored bundle has these inputs.
func (r *bundleRefresher) refresh(inputs []any, now time.Time, store func() error) {
	if reflect.DeepEqual(inputs, r.inputs) || now.Before(r.retryAt) {
		return
	}
	err := store()
	if err == nil {
		*r = bundleRefresher{inputs: inputs}
		return
	}
	r.inputs, r.retryAt = nil, now.Add(bundleRetryDelay)
	if r.failingSince.IsZero() {
		r.failingSince = now
	}
	if now.Sub(r.failingSince) >= bundleReportDelay {
		r.problem = fmt.Errorf("cannot be stored, so recent changes of settings, CA and passwords would be lost with the data nodes: %w", err)
	}
}

// storeBundleIn stores the bundle in v's repository. Just after a change, the configuration file still names the former one.
func (k *Keeper) storeBundleIn(ctx context.Context, v settings.Stored) error {
	c, repo, err := k.repos.BuildConfig(v)
	if err != nil {
		return err
	}
	want, err := c.Render()
	if err != nil {
		return err
	}
	if have, err := os.ReadFile(k.n.Paths.BackupConf()); err != nil || string(have) != want {
		return errors.New("pgBackRest is not configured for the repository yet")
	}
	return k.Store(ctx, k.repos.Runner(k.n.Paths.BackupConf()), repo)
}
