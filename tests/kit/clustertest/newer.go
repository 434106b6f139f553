package clustertest

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// BuildNewer builds a later patch release. Go skips the work if path is up to date.
func BuildNewer(t *testing.T, path string) {
	t.Helper()
	version, err := os.ReadFile("../../../VERSION")
	Must(t, err)
	numbers := strings.Split(strings.TrimPrefix(string(version), "v"), ".")
	cmd := exec.CommandContext(Within(t, 2*Timeout), "go", "build", "-trimpath", "-tags", "urfave_cli_no_docs", "-buildvcs=false",
		"-ldflags", "-s -w -X pgha/api.Version=v"+numbers[0]+"."+numbers[1]+".99", "-o", path, "pgha/cmd/pgha")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build another version: %v: %s", err, out)
	}
}
