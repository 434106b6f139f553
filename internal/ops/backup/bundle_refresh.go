package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"time"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
)

const (
	// bundleEvery is the interval of the check for changes, which reads only memory.
	bundleEvery = time.Second
	// bundleRetry is the pause after a failed write.
	bundleRetry = 3 * time.Second
	// bundleLate is how long writes may fail before status reports it. Short failures are normal while PostgreSQL restarts.
	bundleLate = time.Minute
)

// KeepBundle stores the recovery bundle when this node becomes the primary, and after every change of the cluster's
// settings, members, CA or passwords.
func (b *Backups) KeepBundle(ctx context.Context, isPrimary func() bool) error {
	var r refresher
	for node.Each(ctx, bundleEvery) {
		v, _ := b.stored.get()
		w := b.n.World()
		if isPrimary() && b.host.Generation().Number > 0 && wantsBundle(v, w) {
			r.refresh(bundleInputs(v, w), time.Now(), func() error { return b.storeBundleIn(ctx, v) })
		} else {
			r = refresher{}
		}
		b.n.PartProblem(ctx, api.CodeRecoveryBundle, r.problem)
	}
	return nil
}

// wantsBundle is false during a restore or the switch to another major version: a new host could not finish either.
func wantsBundle(v stored, w node.World) bool {
	return v.On && v.Settings.Store != "" && w.Restoring == nil && (w.Major == nil || w.Major.Done || w.Major.Phase == "copy")
}

// bundleInputs returns the values whose change outdates a bundle. etcd's revision would not do: it grows with every heartbeat.
func bundleInputs(v stored, w node.World) []any {
	return []any{
		v, w.SettingsRev, w.View.ModRevisions[patroni.KeyConfig], w.Members, w.Secrets, w.CA, w.Credentials,
		w.Generation, w.Restored, w.MajorChanged,
	}
}

// refresher remembers the result of the last write of the bundle.
type refresher struct {
	inputs              []any // of the stored bundle; nil after a failure
	failingSince, retry time.Time
	problem             error
}

// refresh calls store unless the stored bundle has these inputs.
func (r *refresher) refresh(inputs []any, now time.Time, store func() error) {
	if reflect.DeepEqual(inputs, r.inputs) || now.Before(r.retry) {
		return
	}
	err := store()
	if err == nil {
		*r = refresher{inputs: inputs}
		return
	}
	r.inputs, r.retry = nil, now.Add(bundleRetry)
	if r.failingSince.IsZero() {
		r.failingSince = now
	}
	if now.Sub(r.failingSince) >= bundleLate {
		r.problem = fmt.Errorf("cannot be stored, so recent changes of settings, CA and passwords would be lost with the data nodes: %w", err)
	}
}

// storeBundleIn stores the bundle in v's repository. Just after a change, the configuration file still names the former one.
func (b *Backups) storeBundleIn(ctx context.Context, v stored) error {
	c, repo, err := b.config(v)
	if err != nil {
		return err
	}
	want, err := c.Render()
	if err != nil {
		return err
	}
	if have, err := os.ReadFile(b.n.Paths.BackupConf()); err != nil || string(have) != want {
		return errors.New("pgBackRest is not configured for the store yet")
	}
	return b.storeBundle(ctx, b.runner(b.n.Paths.BackupConf()), repo)
}
