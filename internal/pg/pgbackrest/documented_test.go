//go:build integration || full

package pgbackrest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"pgha/tests/kit/must"
)

// TestDocumentedCommands checks that pgBackRest's help lists each command that this package runs.
// The help omits internal commands, which any release may remove.
func TestDocumentedCommands(t *testing.T) {
	help, err := exec.CommandContext(t.Context(), Program, "help").Output()
	must.Succeed(t, err)
	files, err := filepath.Glob("*.go")
	must.Succeed(t, err)
	call := regexp.MustCompile(`\.(?:output|runLogged|stream)\(ctx, [^"\n]*"([a-z][a-z-]*)"`)
	found := 0
	for _, file := range files {
		source, err := os.ReadFile(file)
		must.Succeed(t, err)
		for _, m := range call.FindAllStringSubmatch(string(source), -1) {
			found++
			if !strings.Contains(string(help), "\n    "+m[1]+" ") {
				t.Errorf("%s runs the undocumented command %s", file, m[1])
			}
		}
	}
	if found < 10 {
		t.Errorf("found only %d commands: adapt the pattern to the code", found)
	}
}
