package apt

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCommandFinishesInterruptedRun(t *testing.T) {
	const install = "apt-get install x"
	dir := t.TempDir()
	if got := makeRunnable(install, dir); got != install {
		t.Errorf("without a journal: %s", got)
	}
	if err := os.MkdirAll(filepath.Join(dir, "updates/0001"), 0o700); err != nil {
		t.Fatal(err)
	}
	for command, want := range map[string]string{install: "dpkg --configure -a; " + install, "chmod": "chmod", "": ""} {
		if got := makeRunnable(command, dir); got != want {
			t.Errorf("%q: %q, want %q", command, got, want)
		}
	}
}
