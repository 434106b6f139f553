package clustertest

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"

	"pgha/tests/kit/lab"
)

// UseOwnClocks gives each host of a package's clusters a clock and a time zone that the test can set. TestMain calls it before Main.
func UseOwnClocks() { suiteOptions = append(suiteOptions, lab.OwnClocks) }

func hasOwnClocks(options []func(*lab.Options)) bool {
	var all lab.Options
	for _, set := range options {
		set(&all)
	}
	return all.OwnClocks
}

const shiftedDir = "shifted"

var (
	shiftedBuild   sync.Mutex
	versionPattern = regexp.MustCompile(`v\d+\.\d+\.\d+[\w.+-]*`)
)

// withShiftedClock returns a build of this tree that follows a test host's clock, and has the version of bin. It is built once.
func withShiftedClock(bin string) (string, error) {
	if filepath.Base(filepath.Dir(bin)) == shiftedDir {
		return bin, nil
	}
	shiftedBuild.Lock()
	defer shiftedBuild.Unlock()
	dir := filepath.Join(filepath.Dir(bin), shiftedDir)
	shifted := filepath.Join(dir, "pgha")
	if _, err := os.Stat(shifted); err == nil {
		return shifted, nil
	}
	overlay, err := writeClockOverlay(dir)
	if err != nil {
		return "", err
	}
	printed, err := exec.Command(bin, "--version").Output()
	if err != nil {
		return "", fmt.Errorf("read the version of %s: %w", bin, err)
	}
	linkerFlags := "-s -w -checklinkname=0"
	if version := versionPattern.Find(printed); version != nil {
		linkerFlags += " -X pgha/api.Version=" + string(version)
	}
	build := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-tags", "urfave_cli_no_docs",
		"-overlay", overlay, "-ldflags", linkerFlags, "-o", shifted, "pgha/cmd/pgha")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%s: %w: %s", build, err, out)
	}
	return shifted, nil
}

// writeClockOverlay adds the import of package shifted through go build -overlay, so that no build of the tree itself can contain it.
func writeClockOverlay(dir string) (string, error) {
	mainDir, err := exec.Command("go", "list", "-find", "-buildvcs=false", "-f", "{{.Dir}}", "pgha/cmd/pgha").Output()
	if err != nil {
		return "", fmt.Errorf("find the main package: %w", err)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	source := filepath.Join(dir, "shifted_clock.go")
	if err := os.WriteFile(source, []byte("package main\n\nimport _ \"pgha/tests/kit/clock/shifted\"\n"), 0o644); err != nil {
		return "", err
	}
	added := filepath.Join(strings.TrimSpace(string(mainDir)), filepath.Base(source))
	overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{added: source}})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, overlay, 0o644)
}
