package recoverybundle

import (
	"context"
	"encoding/hex"
	"errors"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
	"pgha/tests/kit/must"
)

// bundleWriter returns a node that stores the values behind the pointers, and its recovery key.
func bundleWriter(t *testing.T, state *string, generation *uint64) (*Keeper, RecoveryKey) {
	t.Helper()
	n, cache, repos := backuptest.NewNode(&backuptest.Engine{}, -1)
	n.EncryptionKey = &cluster.SealingKey{1}
	b := New(n, cache, repos, func(context.Context) ([]byte, error) { return []byte(*state), nil },
		func() selffence.Generation { return selffence.Generation{Number: *generation} })
	key, err := b.bundleKey()
	must.Succeed(t, err)
	return b, RecoveryKey{ClusterID: b.n.State.ClusterID, State: key}
}

func TestBundles(t *testing.T) {
	var state string
	generation := uint64(1)
	b, key := bundleWriter(t, &state, &generation)
	name := FileName(b.n.Config.Name, b.generation())
	encrypt := func(text string) []byte {
		state = text
		store := backuptest.Attacher{Files: map[string][]byte{}}
		must.Succeed(t, b.Store(t.Context(), store, repository.External))
		return store.Files[name+copySuffix]
	}
	x, y, bad := encrypt("x"), encrypt("y"), []byte("bad")
	type files = map[string][]byte
	for title, c := range map[string]struct {
		files   files
		want    string
		damaged int
		err     error
	}{
		"both copies":            {files{name: x, name + copySuffix: y}, "x", 0, nil},
		"first copy damaged":     {files{name: bad, name + copySuffix: y}, "y", 0, nil},
		"first copy missing":     {files{name + copySuffix: y}, "y", 0, nil},
		"both copies damaged":    {files{name: bad, name + copySuffix: bad, name + "2": y}, "y", 1, nil},
		"two nodes":              {files{name: x, name + "2": y}, "xy", 0, nil},
		"failed read":            {files{name: x, name + "2": nil}, "", 0, backuptest.ErrNoAnswer},
		"legacy":                 {files{"a/pgha-cluster": x, "b/pgha-cluster": y}, "y", 0, nil},
		"legacy damaged":         {files{"a/pgha-cluster": x, "b/pgha-cluster": bad}, "x", 1, nil},
		"failed read of legacy":  {files{"a/pgha-cluster": x, "b/pgha-cluster": nil}, "", 0, backuptest.ErrNoAnswer},
		"legacy after downgrade": {files{name: x, "c/pgha-cluster": y}, "xy", 0, nil},
		"none":                   {files{"pgha.other": x}, "", 0, errNoBundle},
	} {
		backups := []pgbackrest.Backup{{Label: "a"}, {Label: "b"}, {Label: "c"}}
		all, damaged, err := key.Bundles(t.Context(), backuptest.Attacher{Files: c.files}, repository.External, backups)
		got := ""
		for _, bundle := range all {
			got += string(bundle.State)
		}
		if got != c.want || len(damaged) != c.damaged || !errors.Is(err, c.err) {
			t.Errorf("%s: read %q, damaged %v, error %v", title, got, damaged, err)
		}
	}
	key.State = b.n.EncryptionKey[:]
	if _, err := key.decryptBundle(x, nil); !errors.Is(err, cluster.ErrDecrypt) {
		t.Errorf("with another key: %v", err)
	}
}

// TestReleasedBundle reads a recovery key and a bundle that 5a35754 wrote.
func TestReleasedBundle(t *testing.T) {
	key, err := ParseRecoveryKey("pgharecovery1_pmrhg5dpojsseorcmzuwyzj2f4xs63looqrcyitdnr2xg5dfoirduircfqrhgzldojsxi4zchj5se4dbonzxa2" +
		"dsmfzwkir2eircyitlmv4seot3ejeuiir2eircyistmvrxezluei5ceit5puwce43umf2gkir2ejme46bxmjxtkrcbnrmhatk2on" +
		"chcnsxf52vql3xortwo5lqpjzgyutfo4xwyuzrj5iuqwj5ej64y5dzau")
	must.Succeed(t, err)
	data, err := hex.DecodeString("01505647c2984510894dcf7d223cada5e171bf3784a3b4dec1553824d13e27a63500e6320efaed0f814bbe4019a42f46a4ee" +
		"f713b3149e171a407e9b194b270cf9a7c797b19017eca8d630b1c021f7f81cc9c0c8bc6b4862e427668663f65fa3bfde4304" +
		"1847ee98ae8e988ade09a0a0cf3be3")
	must.Succeed(t, err)
	store := backuptest.Attacher{Files: map[string][]byte{"a/pgha-cluster": data}}
	all, _, err := key.Bundles(t.Context(), store, repository.External, []pgbackrest.Backup{{Label: "a"}})
	must.Succeed(t, err)
	if b := all[0]; string(b.State) != "state" || b.Generation.Number != 2 || b.SegmentSize != wal.DefaultSegmentSize || !b.Legacy {
		t.Errorf("read %+v", b)
	}
}

func TestBundleRefresh(t *testing.T) {
	var r bundleRefresher
	var v settings.Stored
	var w node.World
	var failure error
	now := time.Unix(1e9, 0)
	for _, step := range []struct {
		name            string
		change          func()
		writes, problem bool
	}{
		{"start", func() {}, true, false},
		{"heartbeat", func() { w.Revision++ }, false, false},
		{"settings", func() { w.SettingsRev++ }, true, false},
		{"CA", func() { w.CA = &cluster.CAState{Step: 1} }, true, false},
		{"same CA read again", func() { w.CA = &cluster.CAState{Step: 1} }, false, false},
		{"passwords", func() { w.Secrets = &cluster.Secrets{Generation: 2} }, true, false},
		{"credentials", func() { w.Credentials = map[cluster.CredentialKind]cluster.Credential{"admin": {}} }, true, false},
		{"members", func() { w.Members = []cluster.Member{{Name: "n2"}} }, true, false},
		{"failed write", func() { v.Secrets.Key.Secret, failure = "new", backuptest.ErrNoAnswer }, true, false},
		{"pause", func() {}, false, false},
		{"lasting failure", func() { now = now.Add(bundleReportDelay) }, true, true},
		{"recovery", func() { now, failure = now.Add(bundleRetryDelay), nil }, true, false},
	} {
		step.change()
		wrote := false
		r.refresh(bundleInputs(v, w), now, func() error { wrote = true; return failure })
		if wrote != step.writes || (r.problem != nil) != step.problem {
			t.Errorf("%s: wrote %t, problem %v", step.name, wrote, r.problem)
		}
	}
	v.On, v.Settings.Store = true, "file:///mnt"
	if !needsBundle(v, w) || needsBundle(v, node.World{Restoring: &api.Restoring{}}) || needsBundle(settings.Stored{On: true}, w) {
		t.Error("a bundle must be stored only in an external repository, and not during a restore")
	}
}
