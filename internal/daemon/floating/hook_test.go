//go:build integration || full

package floating

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestRunHook(t *testing.T) {
	for _, c := range []struct {
		script  string
		mode    os.FileMode
		owner   int
		timeout time.Duration
		want    string
	}{
		{"true", 0o755, 0, time.Minute, "<nil>"},
		{`echo "$@"; exit 3`, 0o700, 0, time.Minute, `exit status 3, output "10.0.0.100 n1"`},
		{"sleep 1000 & wait", 0o700, 0, 100 * time.Millisecond, "timed out"},
		{"true", 0o775, 0, time.Minute, "only by root"},
		{"true", 0o755, 65534, time.Minute, "only by root"},
		{"true", 0o644, 0, time.Minute, "must be executable"},
	} {
		path := filepath.Join(t.TempDir(), "hook")
		if err := errors.Join(os.WriteFile(path, []byte("#!/bin/sh\n"+c.script), 0o600),
			os.Chmod(filepath.Dir(path), 0o700), os.Chmod(path, c.mode), os.Chown(path, c.owner, 0)); err != nil {
			t.Fatal(err)
		}
		if err := runHook(t.Context(), c.timeout, path, "10.0.0.100", "n1"); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
