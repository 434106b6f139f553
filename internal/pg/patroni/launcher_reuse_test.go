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
			if err != nil || !strings.Contains(string(out), want) {
				t.Errorf("got error %v, want %q in the output:\n%s", err, want, out)
			}
		})
	}
}

const reuseDecisions = `
import random
from pgha_reuse import IMAGE, PAGE, is_common, needed_length

size = 1 << 24
history = [(1, 3 * size + 40, ''), (3, 257 * size, ''), (4, 300 * size, '')]
for name, want in (('000000010000000000000002', True), ('000000010000000000000003', False), ('000000020000000000000002', False),
                   ('000000030000000100000000', True), ('000000030000000100000001', False), ('000000040000000100000002', False)):
    assert is_common(name, size, history, 3) == want, name

for text, want in ((b'1663/5/9 blk 7 FPW\n', 1), (b'1663/5/9 blk 7 FPW, ', 1), (b'1663/5/9 blk 7\n', 0), (b'1664/0/9 blk 7 FPW\n', 0),
                   (b'1663/5/9 fork vm blk 7 FPW\n', 0), (b'1663/5/9 blk 7 FPW for WAL verification\n', 0)):
    assert IMAGE.findall(b'blkref #0: rel ' + text) == [(b'5/9', b'7')] * want, text

random.seed(1)
for _ in range(5000):
    pages = bytearray(random.choices((0, 1), k=random.randrange(12)))
    first, count, in_file = random.randrange(8), random.randrange(1, 5), random.randrange(12)
    needed = needed_length(pages, first * PAGE, count * PAGE, in_file * PAGE) // PAGE
    assert needed <= count and all(pages[page] and page < in_file for page in range(first + needed, first + count))
print('pages:', needed_length(bytearray((1, 0, 1, 1)), 0, 4 * PAGE, 4 * PAGE) // PAGE)
`

func TestRewindSkipsOnlyRecoverableData(t *testing.T) {
	runLauncherScript(t, reuseDecisions, "\npages: 2\n")
}
