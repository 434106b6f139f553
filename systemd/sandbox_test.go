package systemd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestWritableRoundTrip(t *testing.T) {
	path := filepath.Join(t.TempDir(), UnitName)
	if got, err := Writable(path); got != nil || err != nil {
		t.Errorf("no unit file: %q, %v", got, err)
	}
	want := []string{"/data/100%", `/data/back\slash`, `/data/my "fast" 100%`, "/data/ts", "/usr/local/bin"}
	text, err := UnitText(Unit{Binary: "/usr/local/bin/pgha", Witness: true, Writable: want})
	if err != nil {
		t.Fatal(err)
	}
	text = append(text, "ReadWritePaths=\nReadWritePaths=/two /words\nReadWritePaths=+/srv/x\nReadWritePaths=%t/x\nReadOnlyPaths=/boot\nReadWritePaths=/by/hand/\n"...)
	if err := os.WriteFile(path, text, 0o644); err != nil {
		t.Fatal(err)
	}
	got, err := Writable(path)
	if d := cmp.Diff(append(want, "/by/hand"), got); d != "" || err != nil {
		t.Errorf("%v (-want +got):\n%s", err, d)
	}
}

func TestUnitByRole(t *testing.T) {
	for _, c := range []struct {
		unit       Unit
		has, lacks []string
	}{
		{Unit{Binary: "/usr/local/bin/pgha", Writable: []string{"/var/lib/pgha", `/data/my "fast" 100%`}, Data: []string{"/data/my db"}},
			[]string{"CAP_SETUID", "\nRequiresMountsFor=/var/lib/pgha\nRequiresMountsFor=\"/data/my db\"\n# A database",
				"ReadWritePaths=-/usr/local/bin\n", "ReadWritePaths=-/srv\n", `ReadWritePaths="-/data/my \"fast\" 100%%"` + "\n",
				"ProtectHome=yes", "landlock_restrict_self"},
			[]string{"CAP_SYS_PTRACE", "CAP_SYS_ADMIN", "CAP_NET_BIND_SERVICE", "PrivateTmp=yes"}},
		{Unit{Binary: "/usr/local/bin/pgha", Witness: true, LowPorts: true},
			[]string{"CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_BIND_SERVICE\n",
				"PrivateTmp=yes", "MemoryDenyWriteExecute=yes", "mkdir -p -m 0755 /var/log/pgha /etc/pgha\n"},
			[]string{"CAP_SETUID", "ReadWritePaths=-/srv", "landlock", "\nStateDirectory=", "\nLogsDirectory="}},
		{Unit{Binary: "/root/pgha"}, []string{"ProtectHome=read-only", "ReadWritePaths=-/root\n"}, nil},
		{Unit{Binary: "/pgha"}, nil, []string{"ReadWritePaths=-/\n"}},
		{Unit{Binary: "/usr/local/bin/pgha", Writable: []string{"/home/pg/data"}}, []string{"ProtectHome=read-only"}, nil},
	} {
		text, err := UnitText(c.unit)
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range c.has {
			if !strings.Contains(string(text), want) {
				t.Errorf("%+v: no %q in\n%s", c.unit, want, text)
			}
		}
		for _, unwanted := range c.lacks {
			if strings.Contains(string(text), unwanted) {
				t.Errorf("%+v: %q in\n%s", c.unit, unwanted, text)
			}
		}
	}
	for _, dir := range []string{"relative", "/with\nnewline"} {
		if _, err := UnitText(Unit{Binary: "/usr/local/bin/pgha", Writable: []string{dir}}); err == nil {
			t.Errorf("%q was accepted", dir)
		}
	}
	for path, want := range map[string]bool{"/root": true, "/root/x": true, "/rooted": false, "/home/a/b": true, "/srv/home": false} {
		if Hidden(path) != want {
			t.Errorf("%s is hidden: %t", path, !want)
		}
	}
}
