package diskcheck

import (
	"context"
	"os"
	"path/filepath"
	"testing"
)

const mountTable = `20 1 8:1 / / ro,relatime shared:1 - ext4 /dev/sda1 rw,errors=remount-ro
21 20 8:16 / /disks/old rw - ext4 /dev/sdb ro,errors=remount-ro
22 21 8:16 /pg /disks/old/pg rw - ext4 /dev/sdb ro,errors=remount-ro
23 20 8:32 / /disks/new\040one rw - ext4 /dev/sdc rw,errors=remount-ro,emergency_ro
24 20 8:48 / /disks/dead rw - xfs /dev/sdd rw
25 21 8:64 / /disks/old/good rw - xfs /dev/sde rw
26 20 8:80 / /disks/covered ro - ext4 /dev/sdf ro
27 26 0:40 / /disks/covered rw - tmpfs  rw
a damaged line
`

func TestDescribe(t *testing.T) {
	dir := t.TempDir()
	for link, target := range map[string]string{"absolute": "/disks/dead/wal", "relative": "./absolute", "loop": "loop"} {
		if err := os.Symlink(target, filepath.Join(dir, link)); err != nil {
			t.Fatal(err)
		}
	}
	const old, dead = "/disks/old (/dev/sdb) is read-only", "/disks/dead (/dev/sdd) returns I/O errors"
	for _, c := range []struct {
		name string
		dirs []string
		want string
	}{
		{"read-only in the sandbox alone", []string{"/disks"}, ""},
		{"a similar name", []string{"/disks/older"}, ""},
		{"mounted on a failed disk", []string{"/disks/old/good/data", "/disks/covered"}, ""},
		{"bound by the sandbox", []string{"/disks/old/pg/data"}, old},
		{"a recent kernel", []string{"/disks/new one"}, "/disks/new one (/dev/sdc) is read-only"},
		{"each disk once", []string{"/disks/old/a", "/disks/dead", "/disks/old/b"}, old + ", and " + dead},
		{"links to an unreadable directory", []string{dir + "/relative/x"}, dead},
		{"a loop of links", []string{dir + "/loop"}, ""},
	} {
		got := describe(parseMounts(mountTable), c.dirs, func(point string) bool { return point == "/disks/dead" })
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestDescribeAbandonsHungDisk(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	hang := func() []string {
		cancel()
		<-t.Context().Done()
		return nil
	}
	if got := Describe(ctx, hang); got != "" {
		t.Errorf("got %q", got)
	}
}
