package inplace

import (
	"strings"
	"testing"

	"pgha/internal/base/diskuse"
	"pgha/internal/ops/restore/datadirs"
)

func TestDecideSpaceByDisk(t *testing.T) {
	disk := func(need int64, free uint64) *diskSpace {
		return &diskSpace{diskuse.Space{Free: free, Total: 1000}, need}
	}
	for _, tc := range []struct {
		name  string
		disks map[string]*diskSpace
		want  string // error substring
	}{
		{"there is room", map[string]*diskSpace{"/data": disk(100, 251), "/fast": disk(50, 201)}, ""},
		{"not for a tablespace", map[string]*diskSpace{"/data": disk(100, 251), "/fast": disk(100, 250)},
			"(/fast); or repeat with --discard"},
		{"all is in tablespaces", map[string]*diskSpace{"/data": {need: -5}}, ""},
	} {
		err := decideSpaceByDisk(tc.disks)
		if (err == nil) != (tc.want == "") || (err != nil && !strings.Contains(err.Error(), tc.want)) {
			t.Errorf("%s: %v, want %q", tc.name, err, tc.want)
		}
	}
}

func TestDecidePathLengths(t *testing.T) {
	long := datadirs.Linked{Link: datadirs.TablespaceLinkDir + "/16384", Path: "/" + strings.Repeat("x", 80)}
	fitting := []datadirs.Linked{{Link: datadirs.WALDir, Path: long.Path}, {Link: datadirs.TablespaceLinkDir + "/1", Path: "/fast"}}
	if err := decidePathLengths(fitting); err != nil {
		t.Error(err)
	}
	if err := decidePathLengths([]datadirs.Linked{long}); err == nil || !strings.Contains(err.Error(), "too long") {
		t.Errorf("a tablespace that no replica could copy: %v", err)
	}
}
