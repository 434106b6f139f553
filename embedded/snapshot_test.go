package embedded

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/base/snapfile"
	"pgha/tests/kit/safety"
)

var withAll = []clientv3.OpOption{clientv3.WithFromKey()}

type testMeta struct {
	Cluster  string `json:"cluster"`
	Revision int64  `json:"revision"`
}

// startWithSnapshot starts a member with one key and saves a snapshot.
func startWithSnapshot(t *testing.T) (Config, *Server, string) {
	t.Helper()
	cfg, _ := singleMemberConfig(t)
	s := mustStart(t, cfg)
	for _, kv := range [][2]string{{"a", "1"}, {"b", "2"}, {"a", "3"}} {
		if _, err := s.Client().Put(testContext(t), kv[0], kv[1]); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.Client().Delete(testContext(t), "b"); err != nil {
		t.Fatal(err)
	}
	rev, err := s.Revision()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "one.snap")
	if err := s.SaveSnapshot(testContext(t), file, testMeta{"uuid-1", rev}); err != nil {
		t.Fatal(err)
	}
	return cfg, s, file
}

func TestSnapshotHoldsTheKeyspace(t *testing.T) {
	_, s, file := startWithSnapshot(t)
	st, err := os.Stat(file)
	if err != nil {
		t.Fatal(err)
	}
	if st.Mode() != 0o600 {
		t.Errorf("mode is %v", st.Mode())
	}
	var meta testMeta
	if err := snapfile.Read(file, &meta); err != nil {
		t.Fatal(err)
	}
	db := filepath.Join(t.TempDir(), "db")
	var unpacked testMeta
	if err := snapfile.Unpack(file, db, &unpacked); err != nil {
		t.Fatal(err)
	}
	keys, rev, err := Keys(db)
	if err != nil {
		t.Fatal(err)
	}
	if unpacked != meta || meta.Cluster != "uuid-1" || rev != meta.Revision {
		t.Errorf("described as %+v and %+v, holds revision %d", meta, unpacked, rev)
	}
	if len(keys) != 1 || string(keys["a"]) != "3" {
		safety.WrongRestoredData.Errorf(t, "keys are %q", keys)
	}
	if err := s.SaveSnapshot(testContext(t), file, meta); !errors.Is(err, fs.ErrExist) {
		t.Errorf("a second snapshot of the same name: %v", err)
	}
	tempFiles, err := filepath.Glob(filepath.Join(filepath.Dir(file), ".*"))
	if err != nil || len(tempFiles) > 0 {
		t.Errorf("left behind: %v %v", tempFiles, err)
	}
}

// A restored member has the keys, new IDs, and a revision above all earlier revisions.
func TestRestoreCreatesNewCluster(t *testing.T) {
	cfg, s, file := startWithSnapshot(t)
	before, err := s.Status(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	s.Stop()
	dir := t.TempDir()
	db := filepath.Join(dir, "db")
	var meta testMeta
	if err := snapfile.Unpack(file, db, &meta); err != nil {
		t.Fatal(err)
	}
	fresh := cfg
	fresh.DataDir = filepath.Join(filepath.Dir(cfg.DataDir), "fresh")
	if err := Restore(db, fresh); err != nil {
		t.Fatal(err)
	}
	if err := Restore(db, fresh); !errors.Is(err, fs.ErrExist) {
		t.Errorf("restored over existing data: %v", err)
	}
	aside := cfg.DataDir + "-old"
	if err := Exchange(fresh.DataDir, cfg.DataDir, aside); err != nil {
		t.Fatal(err)
	}
	restored := mustStart(t, cfg)
	after, err := restored.Status(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	if after.ClusterID == before.ClusterID || after.MemberID == before.MemberID {
		t.Errorf("cluster %x and member %x are the old ones", after.ClusterID, after.MemberID)
	}
	if len(after.Members) != 1 || after.Members[0].Name != "n1" || after.Learner {
		t.Errorf("members are %+v", after.Members)
	}
	r, err := restored.Client().Get(testContext(t), "\x00", withAll...)
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Kvs) != 1 || string(r.Kvs[0].Key) != "a" || string(r.Kvs[0].Value) != "3" {
		safety.WrongRestoredData.Errorf(t, "keys are %v", r.Kvs)
	}
	if r.Header.Revision < meta.Revision+revisionBump {
		t.Errorf("revision is %d", r.Header.Revision)
	}
	if _, err := restored.Client().Put(testContext(t), "c", "4"); err != nil {
		t.Error(err)
	}
	if _, _, err := KeysOf(Config{DataDir: aside}); err != nil {
		t.Errorf("the old data was not kept: %v", err)
	}
	if err := Exchange(fresh.DataDir, cfg.DataDir, aside); !errors.Is(err, fs.ErrExist) {
		t.Errorf("moved over what was kept: %v", err)
	}
}

func TestKeysOfMissingDatabase(t *testing.T) {
	if _, _, err := KeysOf(Config{DataDir: t.TempDir()}); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v", err)
	}
}
