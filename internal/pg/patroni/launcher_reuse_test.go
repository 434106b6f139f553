//go:build integration || full

package patroni

import "testing"

func TestRewindReusesLocalWAL(t *testing.T) {
	for name, want := range map[string]string{
		"reuse":         "kept: True, fetched unwritten: False",
		"no-links":      "kept: False, fetched unwritten: True",
		"full":          "kept: True, fetched unwritten: False",
		"full-no-links": "kept: False, fetched unwritten: True",
		"interrupted":   "damage is detected: True",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runServerScript(t, "rejoin.py", name, want)
		})
	}
}

const reuseDecisions = `
from pathlib import Path
from unittest import TestCase
from pgha_reuse import is_common, require_same_ancestors

size = 1 << 24
history = [(1, 3 * size + 40, ''), (3, 257 * size, ''), (4, 300 * size, '')]
for name, want in (('000000010000000000000002', True), ('000000010000000000000003', False), ('000000020000000000000002', False),
                   ('000000030000000100000000', True), ('000000030000000100000001', False), ('000000040000000100000002', False)):
    assert is_common(name, size, history, 3) == want, name

Path(sys.argv[1], '00000003.history').write_text('1\t0/3000028\tno recovery target specified\n')
require_same_ancestors(sys.argv[1], history, 1)
require_same_ancestors(sys.argv[1], history, 3)
TestCase().assertRaises(ValueError, require_same_ancestors, sys.argv[1], [(1, 2 * size, '')] + history[1:], 3)
print('checked')
`

func TestRewindKeepsOnlyCommonSegments(t *testing.T) {
	runLauncherScript(t, reuseDecisions, "\nchecked\n")
}

func TestRewindAvoidsSyncfsOnOldKernels(t *testing.T) {
	runLauncherScript(t, `
from pgha_transfer import syncfs_reports_errors
print('syncfs:', *map(syncfs_reports_errors, ('5.4.0-216-generic', '5.8.0', '5.15.0', '6.1.0-37-amd64')))
`, "\nsyncfs: False True True True\n")
}
