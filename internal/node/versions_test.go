package node

import (
	"testing"

	"pgha/internal/model/cluster"
)

func TestCompareVersions(t *testing.T) {
	for _, c := range []struct {
		a, b  string
		order int
		ok    bool
	}{
		{"v1.0.0", "v1.0.0", 0, true},
		{"dev", "dev", 0, true},
		{"v1.0.0", "v1.0.1", -1, true},
		{"v1.10.0", "v1.9.9", 1, true},
		{"1.2.3", "v1.2.4", -1, true},
		{"v1.1.0-rc1", "v1.1.0", -1, true},
		{"v1.1.0-rc2", "v1.1.0-rc10", -1, true},
		{"v1.1.0-rc1", "v1.0.9", 1, true},
		{"v1.1.0-3-gabcdef0", "v1.1.0", 1, true},
		{"v1.1.0-3-gabcdef0", "v1.1.0-12-g0123456", -1, true},
		{"v1.1.0-3-gabcdef0", "v1.1.1", -1, true},
		{"v1.1.0-dirty", "v1.1.0", 0, false},
		{"dev", "v1.1.0", 0, false},
		{"abcdef0", "0123456", 0, false},
		{"34696d4", "v0.2.0-503-gabcdef0", -1, true},
		{"34696d4-dirty", "v0.2.0", -1, true},
		{"v1.1.0-beta", "v1.1.0", 0, false},
	} {
		for _, swapped := range []bool{false, true} {
			a, b, want := c.a, c.b, c.order
			if swapped {
				a, b, want = b, a, -want
			}
			if order, ok := CompareVersions(a, b); order != want || ok != c.ok {
				t.Errorf("%s against %s: %d, %t; want %d, %t", a, b, order, ok, want, c.ok)
			}
		}
	}
}

func TestMaintenanceTags(t *testing.T) {
	for _, c := range []struct {
		m        *cluster.Maintenance
		excluded bool
	}{{nil, false}, {&cluster.Maintenance{}, true}, {&cluster.Maintenance{Primary: true}, false}} {
		if got := (World{}).Tags(cluster.Member{Maintenance: c.m}); got.NoFailover != c.excluded || got.NoSync != c.excluded {
			t.Errorf("%+v: %+v", c.m, got)
		}
	}
}
