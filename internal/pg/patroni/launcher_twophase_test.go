//go:build integration || full

package patroni

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

// runServerScript runs a file of testdata as the user of a new, stopped server, and checks that it prints want.
// The script's arguments are the server's directory, PostgreSQL's programs and the name of a case.
func runServerScript(t *testing.T, file, name, want string) {
	t.Helper()
	script, err := os.ReadFile("testdata/" + file)
	must.Succeed(t, err)
	python, args, err := Interpreter("/usr/bin/patroni")
	must.Succeed(t, err)
	s := pgserver.New(t, "--data-checksums")
	must.Succeed(t, WriteLauncher(s.Dir))
	args = append(args, "-c", scriptPrelude+string(script), s.Dir, s.BinDir, name)
	out, err := s.Command(t.Context(), python, args...).CombinedOutput()
	if err != nil || !strings.Contains(string(out), want) {
		t.Errorf("got error %v, want %q in the output:\n%s", err, want, out)
	}
}

func TestPreparedTransactionsSurviveRecovery(t *testing.T) {
	for _, name := range []string{"rewind", "base_backup", "crashed_standby", "crashed_primary"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runServerScript(t, "twophase.py", name, "committed: new old\n")
		})
	}
}

const stateFileDecisions = `
from pgha_twophase import decide_replayed
for name, epoch, next_xid, deleted in (
        ('00000000000003AA', 0, 0x3AB, False),
        ('00000000000003AB', 0, 0x3AB, True),
        ('00000000000003AC', 0, 0x3AB, True),
        ('00000000FFFFFFF0', 1, 5, False),  # prepared before the wraparound
        ('0000000100000005', 0, 0xFFFFFFF0, True),  # prepared after it
        ('000003AC', 0, 0x3AB, False),  # PostgreSQL 16 needs no help
        ('00000000000003AC.tmp', 0, 0x3AB, False)):
    assert decide_replayed([name], epoch, next_xid) == [name] * deleted, name
print('checked')
`

func TestOnlyReplayedStateFilesAreDeleted(t *testing.T) {
	runLauncherScript(t, stateFileDecisions, "\nchecked\n")
}

// A restore runs the script without the launcher's files. The backup_label makes it read the checkpoint from the WAL.
func TestTwoPhaseScriptRunsOnItsOwn(t *testing.T) {
	const older, newer = "0000000000000003", "000000000FFFFFFF" // than the checkpoint
	s := pgserver.Start(t)
	backup := filepath.Join(s.Dir, "backup")
	s.Run(t, "pg_basebackup", "--no-sync", "--checkpoint=fast", "-D", backup)
	for _, name := range []string{older, newer} {
		must.Succeed(t, os.WriteFile(filepath.Join(backup, "pg_twophase", name), nil, 0o600))
	}
	python, args, err := Interpreter("/usr/bin/patroni")
	must.Succeed(t, err)
	cmd := s.Command(t.Context(), python, append(args, "-I", "-", s.BinDir, backup)...)
	cmd.Stdin = bytes.NewReader(TwoPhaseScript())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	left, err := os.ReadDir(filepath.Join(backup, "pg_twophase"))
	if err != nil || len(left) != 1 || left[0].Name() != older {
		t.Errorf("pg_twophase has %v, want only %s: %v", left, older, err)
	}
}

func TestTwoPhaseScriptNamesUnfetchedSegment(t *testing.T) {
	s := pgserver.Start(t)
	backup := filepath.Join(s.Dir, "backup")
	s.Run(t, "pg_basebackup", "--no-sync", "--checkpoint=fast", "--wal-method=none", "-D", backup)
	must.Succeed(t, os.WriteFile(filepath.Join(backup, "pg_twophase", "000000000FFFFFFF"), nil, 0o600))
	must.Succeed(t, os.WriteFile(filepath.Join(backup, "postgresql.auto.conf"), []byte("restore_command = 'exit 1'\n"), 0o600))
	label, err := os.ReadFile(filepath.Join(backup, "backup_label"))
	must.Succeed(t, err)
	python, args, err := Interpreter("/usr/bin/patroni")
	must.Succeed(t, err)
	cmd := s.Command(t.Context(), python, append(args, "-I", "-", s.BinDir, backup)...)
	cmd.Stdin = bytes.NewReader(TwoPhaseScript())
	out, err := cmd.Output()
	if err == nil || !bytes.Contains(label, []byte("(file "+strings.TrimSpace(string(out))+")")) {
		t.Errorf("the script printed %q (%v), want a failure with the first segment of this backup:\n%s", out, err, label)
	}
}
