//go:build integration || full

package patroni

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgha/tests/kit/must"
)

// TestUnfinishedRule prepares directories with the daemon's functions, and asks both the daemon and the launcher about each.
func TestUnfinishedRule(t *testing.T) {
	write := func(path, text string) {
		must.Succeed(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must.Succeed(t, os.WriteFile(path, []byte(text), 0o600))
	}
	serve := func(dir string) { write(dir+"/postmaster.opts", `postgres "--cluster_name=shop"`) }
	recoverPrivately := func(dir string) { write(dir+"/postmaster.opts", `postgres "-D" "data"`) }
	mark := func(dir string) { must.Succeed(t, MarkUnfinished(dir, OperationRestore)) }
	finish := func(dir string) { must.Succeed(t, MarkFinished(dir)) }
	disown := func(dir string) { must.Succeed(t, os.Chown(dir, 1, 1)) }
	truncateMarker := func(dir string) { write(markerPath(dir), "") }
	remove := func(dir string) { must.Succeed(t, os.RemoveAll(dir)) }
	moveAway := func(dir string) { must.Succeed(t, MoveDataDir(dir, dir+".aside")) }
	moveBack := func(dir string) { must.Succeed(t, os.Rename(dir+".aside", dir)) }
	swapIn := func(dir string) {
		write(dir+".new/PG_VERSION", "15")
		must.Succeed(t, MoveDataDir(dir+".new", dir))
	}
	interruptDeletion := func(dir string) { _ = DeleteData(dir, func() error { return errors.New("power cut") }) }
	rewindAsRelease := func(dir string) {
		write(dir+"/"+rewindMarker, "")
		must.Succeed(t, os.Chtimes(dir+"/"+rewindMarker, time.Time{}, time.Unix(1, 0)))
	}
	type steps []func(string)
	top, script := t.TempDir(), "from pgha_unfinished import pending\n"
	var answers []string
	for name, c := range map[string]struct {
		steps steps
		want  Operation
	}{
		"untouched":                {nil, ""},
		"interrupted":              {steps{mark}, OperationRestore},
		"interrupted in recovery":  {steps{mark, recoverPrivately}, OperationRestore},
		"interrupted deletion":     {steps{interruptDeletion}, OperationDeletion},
		"finished":                 {steps{mark, finish}, ""},
		"foreign parent":           {steps{disown, mark}, OperationRestore},
		"foreign parent, finished": {steps{disown, mark, finish}, ""},
		"empty marker":             {steps{mark, truncateMarker}, operationUnknown},
		"no data":                  {steps{mark, remove}, ""},
		"copied again by 0.4.0":    {steps{mark, remove, serve}, ""},
		"half rewound by 0.4.0":    {steps{rewindAsRelease}, OperationRewind},
		"good data put back":       {steps{moveAway, mark, moveBack}, ""},
		"unfinished data put back": {steps{mark, moveAway, moveBack}, OperationRestore},
		"replaced by a restore":    {steps{mark, remove, swapIn}, ""},
	} {
		dir := filepath.Join(top, name, "data")
		write(dir+"/base/1/pg_filenode.map", "")
		serve(dir)
		for _, step := range c.steps {
			step(dir)
		}
		if info, err := InspectDataDir(dir); err != nil || info.Unfinished != c.want {
			t.Errorf("%s: got %q, %v, want %q", name, info.Unfinished, err, c.want)
		}
		script += fmt.Sprintf("print(%q, pending(%q))\n", name+":", dir)
		answers = append(answers, fmt.Sprintf("\n%s: %s\n", name, c.want))
	}
	runLauncherScript(t, script, answers...)
}

func TestLauncherReplacesUnfinishedData(t *testing.T) {
	runServerScript(t, "refill.py", "", "all cases passed\n")
}

const replacedConfiguration = `
import contextlib
from pathlib import Path
from unittest.mock import patch
from patroni.postgresql.config import ConfigWriter
launcher.apply_patch(launcher.Patch('pgha_durable.install'))
path = Path(sys.argv[1], 'postgresql.conf')
path.write_text('old\n')
path.chmod(0o640)

def show(moment):
    print(moment, path.read_text().splitlines()[-1], oct(path.stat().st_mode))

with patch('os.fsync', lambda descriptor: show('sync:')), ConfigWriter(str(path)) as writer:
    writer.writeline('new')
with contextlib.suppress(KeyError), ConfigWriter(str(path)) as writer:
    raise KeyError
show('after an error:')
with patch('pgha_durable.write_file', side_effect=OSError(28, 'full')), ConfigWriter(str(path)) as writer:
    writer.writeline('newest')
show('on a full disk:')
`

func TestLauncherReplacesConfiguration(t *testing.T) {
	runLauncherScript(t, replacedConfiguration,
		"\nsync: old 0o100640\nsync: new 0o100640\n", "\nafter an error: new ", "\non a full disk: newest ")
}
