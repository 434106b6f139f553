//go:build integration || full

package pki

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestDirModesAndOwners(t *testing.T) {
	owner := Owner{UID: 12345, GID: 23456}
	ca := newCA(t, clusterA, time.Now())
	// The umask must not restrict access by other users.
	old := syscall.Umask(0o077)
	defer syscall.Umask(old)
	d := newDir(t, ca, map[Role]Owner{RolePostgres: owner}, RoleNode, RolePostgres)
	self := Owner{os.Geteuid(), os.Getegid()}
	for _, tc := range []struct {
		path  string
		mode  fs.FileMode
		owner Owner
	}{
		{d.Path, fs.ModeDir | 0o711, self},
		{d.CAPath(), 0o644, self},
		{d.BundlePath(RoleNode), 0o600, self},
		{d.BundlePath(RolePostgres), 0o600, owner},
	} {
		st, err := os.Stat(tc.path)
		if err != nil {
			t.Fatal(err)
		}
		sys := st.Sys().(*syscall.Stat_t)
		if got := (Owner{int(sys.Uid), int(sys.Gid)}); st.Mode() != tc.mode || got != tc.owner {
			t.Errorf("%s: %v %v, want %v %v", tc.path, st.Mode(), got, tc.mode, tc.owner)
		}
	}
	if err := d.Verify(clusterA, "n1", RolePostgres); err != nil {
		t.Error(err)
	}
}

func TestVerify(t *testing.T) {
	now := time.Now()
	ca, twin := newCA(t, clusterA, now), newCA(t, clusterA, now)
	foreign := newCA(t, clusterB, now)
	must := func(t *testing.T, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, tc := range []struct {
		name    string
		damage  func(t *testing.T, d Dir)
		node    string
		role    Role
		want    []string // parts of the message; none = accepted
		wantErr error
	}{
		{name: "good"},
		{name: "expired is not Verify's business", damage: func(t *testing.T, d Dir) {
			spec := specFor(clusterA, "n1", RoleNode)
			spec.Lifetime = time.Nanosecond
			must(t, d.WriteBundle(RoleNode, issue(t, ca, spec, now)))
		}},
		{name: "other node", node: "n2", want: []string{":n1:", ":n2:"}},
		{name: "no bundle of the role", role: RoleAdmin, wantErr: fs.ErrNotExist},
		{name: "bundle of another role", role: RoleAdmin, damage: func(t *testing.T, d Dir) {
			must(t, os.Rename(d.BundlePath(RoleNode), d.BundlePath(RoleAdmin)))
		}, want: []string{":n1:node", ":n1:admin"}},
		{name: "CA of another cluster", damage: func(t *testing.T, d Dir) {
			must(t, d.WriteCA(foreign.CertPEM()))
		}, want: []string{clusterA, clusterB}, wantErr: ErrOtherCluster},
		{name: "bundle of another cluster", damage: func(t *testing.T, d Dir) {
			must(t, d.WriteBundle(RoleNode, issue(t, foreign, specFor(clusterB, "n1", RoleNode), now)))
		}, want: []string{clusterA, clusterB}, wantErr: ErrOtherCluster},
		{name: "bundle of another cluster by this CA", damage: func(t *testing.T, d Dir) {
			must(t, d.WriteBundle(RoleNode, issue(t, withWrongClusterID(ca), specFor(clusterB, "n1", RoleNode), now)))
		}, want: []string{clusterA, clusterB}, wantErr: ErrOtherCluster},
		{name: "another CA of this cluster", damage: func(t *testing.T, d Dir) {
			must(t, d.WriteCA(twin.CertPEM()))
		}, want: []string{"does not chain"}},
		{name: "CA renewed with its key", damage: func(t *testing.T, d Dir) {
			must(t, d.WriteCA(renewCAWithSameKey(t, ca)))
		}, want: []string{"a different CA certificate"}},
		{name: "mode", damage: func(t *testing.T, d Dir) {
			must(t, os.Chmod(d.BundlePath(RoleNode), 0o640))
		}, want: []string{"0640", "0600"}},
		{name: "owner", damage: func(t *testing.T, d Dir) {
			must(t, os.Chown(d.BundlePath(RoleNode), 12345, 0))
		}, want: []string{"12345:0", "0:0"}},
		{name: "broken CA", damage: func(t *testing.T, d Dir) {
			must(t, os.WriteFile(d.CAPath(), []byte("x"), 0o644))
		}, want: []string{"ca.crt"}},
		{name: "broken bundle", damage: func(t *testing.T, d Dir) {
			must(t, os.WriteFile(d.BundlePath(RoleNode), []byte("x"), 0o600))
		}, want: []string{"node.pem"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			d := newDir(t, ca, nil, RoleNode)
			if tc.damage != nil {
				tc.damage(t, d)
			}
			node, role := "n1", RoleNode
			if tc.node != "" {
				node = tc.node
			}
			if tc.role != "" {
				role = tc.role
			}
			err := d.Verify(clusterA, node, role)
			if tc.want == nil && tc.wantErr == nil {
				must(t, err)
				return
			}
			if err == nil {
				t.Fatal("accepted")
			}
			if tc.wantErr != nil && !errors.Is(err, tc.wantErr) {
				t.Errorf("%v does not wrap %v", err, tc.wantErr)
			}
			for _, part := range tc.want {
				if !strings.Contains(err.Error(), part) {
					t.Errorf("%v does not show %q", err, part)
				}
			}
		})
	}
}
