package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"pgha/internal/base/pace"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
)

func TestDecideBlocks(t *testing.T) {
	type answer = node.Result[installedRelease]
	current := answer{Value: installedRelease{"2.55.1"}}
	for release, want := range map[string]bool{"": false, "2.45": false, "2.54.2": false, "2.55.0": true, "2.100.0": true, "3.0": true} {
		if got := decideBlocks(map[string]answer{"n1": current, "n2": {Value: installedRelease{release}}}); got != want {
			t.Errorf("with pgBackRest %q on the other node: %v", release, got)
		}
	}
	if decideBlocks(nil) || decideBlocks(map[string]answer{"n1": current, "n2": {Err: errors.New("unknown task")}}) {
		t.Error("blocks are used although a node's version is unknown")
	}
}

func TestCopyProcesses(t *testing.T) {
	for cpus, want := range map[int][2]int{1: {1, 4}, 2: {2, 4}, 6: {3, 4}, 16: {8, 8}} {
		if got := [2]int{copyProcesses(cpus, pgbackrest.Directory), copyProcesses(cpus, pgbackrest.S3)}; got != want {
			t.Errorf("%d cores: got %v, want %v", cpus, got, want)
		}
	}
}

func TestArchiveTimeout(t *testing.T) {
	for size, want := range map[int64]time.Duration{30 << 20: time.Minute, 5 << 30: 6 * time.Minute, 1 << 50: 20 * time.Minute} {
		if got := archiveTimeout(size); got != want {
			t.Errorf("%d bytes: got %s, want %s", size, got, want)
		}
	}
}

// For archive-push, the script exits while the channel is still connected to pgBackRest's pipes.
func TestConnectScriptExitsBeforeChannel(t *testing.T) {
	dir := t.TempDir()
	// The shell stands in for pgha, and so runs the file that is named like the command.
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "backup-channel"), []byte(`read line; echo "$line $3"`), 0o600))
	b := &Manager{n: &node.Node{}, deps: Deps{Executable: "/bin/sh"}}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", b.connectScript(), "connect", "postgres@n2", "pgbackrest archive-push:remote")
	stdin, request, err := os.Pipe()
	must.Succeed(t, err)
	response, stdout, err := os.Pipe()
	must.Succeed(t, err)
	cmd.Dir, cmd.Stdin, cmd.Stdout = dir, stdin, stdout
	if err := cmd.Run(); cmd.ProcessState.ExitCode() != 1 {
		t.Errorf("the script ended with %v", err)
	}
	_, err = request.WriteString("WAL\n")
	must.Succeed(t, errors.Join(err, request.Close(), stdin.Close(), stdout.Close()))
	got, err := io.ReadAll(response)
	must.Succeed(t, errors.Join(err, response.Close()))
	if string(got) != "WAL pgbackrest archive-push:remote\n" {
		t.Errorf("the channel answered %q", got)
	}
}

// fullOnlyEngine fails every incremental backup.
type fullOnlyEngine struct {
	*fakeEngine
	err error
}

func (e fullOnlyEngine) Backup(ctx context.Context, repo int, full bool, progress pgbackrest.Progress) error {
	if !full {
		return e.err
	}
	return e.fakeEngine.Backup(ctx, repo, full, progress)
}

func TestFullBackupAfterUnreadableBlockMap(t *testing.T) {
	const emptyMap = "ERROR: [042]: raised from local-1 protocol: unexpected eof\n  [FileReadError] on 2 retries"
	for _, tc := range []struct {
		output       string
		free         int64
		blocks, want bool
	}{
		{emptyMap, -1, true, true},
		{emptyMap, -1, false, false},
		{emptyMap, 50, true, false},
		{"ERROR: [055]: raised from local-2 protocol: unable to open missing file '/srv/1.pgbi' for read", -1, true, true},
		{"ERROR: [042]: raised from local-1 protocol: unexpected eof while reading line", -1, true, false},
		{"ERROR: [055]: unable to load info file", -1, true, false},
	} {
		s := &fakeEngine{backups: []pgbackrest.Backup{{Repo: 3, Full: true, StoredSize: 100}, {Repo: 3, StoredSize: 1, Blocks: tc.blocks}}}
		_, b := newNode(t, cluster.RoleData, s, tc.free)
		b.deps.Engine = func() (Engine, int) { return fullOnlyEngine{s, &pgbackrest.Error{Output: tc.output}}, 3 }
		if got, err := b.takeBackup(t.Context(), Request{}); got.Full != tc.want || (err == nil) != tc.want {
			t.Errorf("%+v: got %+v, %v", tc, got, err)
		}
	}
}

func TestDecideShare(t *testing.T) {
	for _, c := range []struct {
		routine bool
		bytes   int64
		earlier int
		want    pace.Share
	}{
		{true, 1 << 40, 1, pace.Scheduled}, {false, 1 << 40, 1, pace.Manual},
		{true, 1 << 40, 0, pace.Unlimited}, {true, 1 << 20, 1, pace.Unlimited},
	} {
		if got := decideShare(Request{Routine: c.routine}, c.bytes, make([]pgbackrest.Backup, c.earlier)); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
