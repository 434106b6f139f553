//go:build integration || full

package patroni

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/tests/kit/must"
)

// TestValidate gives real Patroni a good file and bad ones.
func TestValidate(t *testing.T) {
	l := newTestEnv(t)
	m := l.newMember(t, "n1", "127.0.0.1")
	n := l.newNode(t, m, m)
	write := func(content string) {
		t.Helper()
		must.Succeed(t, os.WriteFile(n.yaml, []byte(content), 0o600))
		must.Succeed(t, os.Chown(n.yaml, l.uid, l.gid))
	}
	data, err := Render(n.conf)
	must.Succeed(t, err)
	good := string(data)
	write(good)
	must.Succeed(t, Validate(t.Context(), l.bin, n.yaml))

	for name, tc := range map[string]struct{ old, new, want string }{
		"program directory": {l.pgBin, "/nonexistent", "'/nonexistent' does not exist"},
		"not YAML":          {"restapi:", "restapi: [", "while parsing"},
	} {
		t.Run(name, func(t *testing.T) {
			if !strings.Contains(good, tc.old) {
				t.Fatalf("the file has no %q", tc.old)
			}
			write(strings.Replace(good, tc.old, tc.new, 1))
			if err := Validate(t.Context(), l.bin, n.yaml); err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("error %v, want one with %q", err, tc.want)
			}
		})
	}

	write(good)
	must.Succeed(t, os.MkdirAll(n.conf.DataDir, 0o755))
	must.Succeed(t, os.WriteFile(filepath.Join(n.conf.DataDir, "file"), nil, 0o644))
	if err := Validate(t.Context(), l.bin, n.yaml); err == nil || !strings.Contains(err.Error(), "valid data directory") {
		t.Errorf("a directory with other files: %v", err)
	}
	if err := Validate(t.Context(), "/nonexistent/patroni", n.yaml); err == nil {
		t.Error("a missing program validates")
	}
	if err := Validate(t.Context(), l.bin, n.yaml+".missing"); err == nil {
		t.Error("a missing file is valid")
	}
}
