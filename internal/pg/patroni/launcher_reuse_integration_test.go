//go:build integration || full

package patroni

import (
	"os"
	"strings"
	"testing"

	"pgha/tests/pgserver"
)

func TestRewindReusesLocalWAL(t *testing.T) {
	script, err := os.ReadFile("testdata/rejoin.py")
	must(t, err)
	python, args, err := Interpreter("/usr/bin/patroni")
	must(t, err)
	for name, want := range map[string]string{
		"reuse":       "fetched less than half: True",
		"no-links":    "fetched less than half: False",
		"interrupted": "damage is detected: True",
	} {
		t.Run(name, func(t *testing.T) {
			s := pgserver.New(t, "--data-checksums")
			must(t, WriteLauncher(s.Dir))
			out, err := s.Command(t.Context(), python, append(args, "-c", scriptPrelude+string(script), s.Dir, s.BinDir, name)...).
				CombinedOutput()
			t.Logf("%s", out)
			if err != nil || !strings.Contains(string(out), want) {
				t.Errorf("got error %v, want %q in the output", err, want)
			}
		})
	}
}
