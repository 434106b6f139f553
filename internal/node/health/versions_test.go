package health

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/model/cluster"
)

func TestMixedVersions(t *testing.T) {
	data := func(name, version string) api.MemberStatus {
		return api.MemberStatus{Name: name, Role: cluster.RoleData, Version: version}
	}
	witness := func(version string) api.MemberStatus {
		return api.MemberStatus{Name: "w", Role: cluster.RoleWitness, Version: version}
	}
	failed := data("n1", "v1.0.0")
	failed.Upgrade = &api.UpgradeReport{Version: "v1.1.0", Failed: "no etcd"}
	for _, c := range []struct {
		members []api.MemberStatus
		want    []string
	}{
		{nil, nil},
		{[]api.MemberStatus{data("n1", "v1.0.0"), data("n2", "v1.0.0"), witness("v1.0.0")}, nil},
		{[]api.MemberStatus{data("n1", "dev"), data("n2", "dev"), data("n3", "")}, nil},
		{[]api.MemberStatus{data("n1", "v1.0.0"), data("n2", "v1.1.0"), witness("v1.1.0")},
			[]string{"the nodes run different versions of pgha (n1: v1.0.0; n2, w: v1.1.0): finish the upgrade with pgha upgrade on n2"}},
		{[]api.MemberStatus{witness("v1.1.0"), data("n1", "v1.0.0"), data("n2", "v1.1.0")},
			[]string{"the nodes run different versions of pgha (w, n2: v1.1.0; n1: v1.0.0): finish the upgrade with pgha upgrade on n2"}},
		{[]api.MemberStatus{failed, witness("v1.1.0")},
			[]string{"the nodes run different versions of pgha (n1: v1.0.0; w: v1.1.0): finish the upgrade with pgha upgrade on a data node with the newer version",
				"n1 was rolled back to v1.0.0, because v1.1.0 has failed there: no etcd"}},
		{[]api.MemberStatus{data("n1", "dev"), data("n2", "v1.1.0")},
			[]string{"the nodes run different versions of pgha (n1: dev; n2: v1.1.0): finish the upgrade with pgha upgrade on a data node with the newer version"}},
	} {
		if d := cmp.Diff(c.want, mixedVersionsToDo(c.members).Lines()); d != "" {
			t.Errorf("%s (-want +got):\n%s", api.VersionsText(c.members), d)
		}
	}
}

func TestInstalledVersionsToDo(t *testing.T) {
	node := func(name string, role cluster.NodeRole, installed string) api.MemberStatus {
		return api.MemberStatus{Name: name, Role: role, Version: "v0.2.0", Installed: installed}
	}
	n1, n2, w := node("n1", cluster.RoleData, "v0.3.0"), node("n2", cluster.RoleData, "v0.3.0"), node("w", cluster.RoleWitness, "v0.3.0")
	for _, c := range []struct {
		members []api.MemberStatus
		want    []string
	}{
		{[]api.MemberStatus{node("n1", cluster.RoleData, ""), node("w", cluster.RoleWitness, "")}, nil},
		{[]api.MemberStatus{w, n1, n2}, []string{"pgha v0.3.0 is installed on w and n1 and n2, but v0.2.0 is running: pgha upgrade on n1"}},
		{[]api.MemberStatus{w}, []string{"pgha v0.3.0 is installed on w, but v0.2.0 is running: pgha upgrade on a data node that also has this version"}},
		{[]api.MemberStatus{n1, node("n2", cluster.RoleData, "v0.1.0")}, []string{
			"pgha v0.3.0 is installed on n1, but v0.2.0 is running: pgha upgrade on n1",
			"pgha v0.1.0 is installed on n2, but v0.2.0 is running: the next start would downgrade: install v0.2.0 there"}},
	} {
		if d := cmp.Diff(c.want, installedVersionsToDo(c.members).Lines()); d != "" {
			t.Errorf("(-want +got):\n%s", d)
		}
	}
}
