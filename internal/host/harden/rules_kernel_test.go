package harden

import (
	"strings"
	"testing"
)

func TestFstab(t *testing.T) {
	f := fstabEntry{"/dev/shm", []string{"nodev", "nosuid", "noexec"}, "tmpfs /dev/shm tmpfs rw,nodev,nosuid,noexec 0 0"}
	for before, want := range map[string]string{
		"": "tmpfs /dev/shm tmpfs rw,nodev,nosuid,noexec 0 0\n",
		"# tmpfs /dev/shm tmpfs defaults 0 0\nUUID=1 / ext4 errors=remount-ro 0 1\n": "# tmpfs /dev/shm tmpfs defaults 0 0\nUUID=1 / ext4 errors=remount-ro 0 1\ntmpfs /dev/shm tmpfs rw,nodev,nosuid,noexec 0 0\n",
		"tmpfs\t/dev/shm\ttmpfs\tdefaults,exec,size=2g\t0\t0\n":                      "tmpfs /dev/shm tmpfs defaults,size=2g,nodev,nosuid,noexec 0 0\n",
	} {
		got, err := f.edit(nil, pathState{Type: typeFile}.withData([]byte(before)))
		if err != nil || string(got.data) != want {
			t.Errorf("%q becomes %q, %v; want %q", before, got.data, err, want)
		}
	}
}

func TestSettingEdits(t *testing.T) {
	for _, c := range []struct {
		name, before, after string
		s                   Setting
	}{
		{"no file", "", "K=1\n", Setting{Name: "K", Value: "1", Sep: "="}},
		{"behind its example", "# K=0\nx\n", "# K=0\nK=1\nx\n", Setting{Name: "K", Value: "1", Sep: "="}},
		{"the last counts", "K=2\nK=3", "K=2\nK=1\n", Setting{Name: "K", Value: "1", Sep: "="}},
		{"another key that begins so", "KEY=2\n", "KEY=2\nK=1\n", Setting{Name: "K", Value: "1", Sep: "="}},
		{"prose is no example", "# K of course\n", "# K of course\nK = 1\n", Setting{Name: "K", Value: "1", Sep: " = "}},
		{"as good", "K 9\n", "K 9\n", Setting{Name: "K", Value: "1", Sep: " ", OK: atLeast(2)}},
		{"in its section", "[A]\nK=0\n[B]\n#K=5\n[C]\nK=0\n", "[A]\nK=0\n[B]\n#K=5\nK=1\n[C]\nK=0\n",
			Setting{Section: "B", Name: "K", Value: "1", Sep: "="}},
		{"at the end of its section", "[B]\nx=1\n[C]\n", "[B]\nx=1\nK=1\n[C]\n", Setting{Section: "B", Name: "K", Value: "1", Sep: "="}},
		{"without its section", "[A]\n", "[A]\n[B]\nK=1\n", Setting{Section: "B", Name: "K", Value: "1", Sep: "="}},
	} {
		t.Run(c.name, func(t *testing.T) {
			from := pathState{Type: typeAbsent}
			if c.before != "" {
				from = pathState{Type: typeFile}.withData([]byte(c.before))
			}
			got, err := c.s.edit(nil, from)
			if err != nil || string(got.data) != c.after {
				t.Errorf("%q, %v; want %q", got.data, err, c.after)
			}
			again, err := c.s.edit(nil, got)
			if err != nil || string(again.data) != c.after {
				t.Errorf("a second edit makes %q, %v", again.data, err)
			}
		})
	}
}

func TestUnifiedDiff(t *testing.T) {
	var lines []string
	for _, c := range "abcdefghijklmnopqrst" {
		lines = append(lines, string(c)+"\n")
	}
	before := strings.Join(lines, "")
	after := strings.Replace(strings.Replace(before, "c\n", "C\n", 1), "q\n", "", 1)
	assertEqual(t, "diff", "--- f\n+++ f\n@@ -1,5 +1,5 @@\n a\n b\n-c\n+C\n d\n e\n@@ -15,5 +15,4 @@\n o\n p\n-q\n r\n s\n",
		unifiedDiff("f", before, after))
	assertEqual(t, "new file", "--- f\n+++ f\n@@ -0,0 +1 @@\n+x\n", unifiedDiff("f", "", "x\n"))
	assertEqual(t, "no difference", "", unifiedDiff("f", before, before))
}
