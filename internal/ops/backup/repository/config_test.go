package repository

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/errtest"
	"pgha/tests/kit/must"
)

func TestBuildConfig(t *testing.T) {
	file := config.Default()
	file.Name, file.Role, file.Postgres.DataDir = "n2", cluster.RoleData, "/var/lib/pgha/postgres/15/data"
	n := node.New(config.DefaultPaths(), file, config.State{ClusterID: "ID"}, slog.New(slog.DiscardHandler), node.Deps{})
	for _, tc := range []struct {
		name     string
		settings settings.Settings
		secrets  settings.Secrets
		repo     int
		want     []string // lines of the file
		wantErr  string
	}{
		{"the nodes' disks", settings.Settings{}, settings.Secrets{}, 2,
			[]string{"repo1-host=n1", "repo1-path=/var/lib/pgha/backup/repo/ID",
				"repo2-path=/var/lib/pgha/backup/repo/ID", "cmd-ssh=/etc/pgha/connect", "repo2-retention-full=3",
				"pg1-path=/var/lib/pgha/postgres/15/data", "pg1-port=5442", "pg1-socket-path=/run/pgha/postgres"}, ""},
		{"a mount", settings.Settings{Store: "file:///mnt/nfs"}, settings.Secrets{Passphrase: "p"}, 3,
			[]string{"repo3-path=/mnt/nfs/ID", "repo3-cipher-pass=p", "repo3-retention-full=14"}, ""},
		{"a store", settings.Settings{Store: "azure://acme/backups/pg", KeepDays: 30},
			settings.Secrets{Passphrase: "p", Key: pgbackrest.Key{Secret: "k"}}, 3,
			[]string{"repo3-path=/pg/ID", "repo3-azure-key=k", "repo3-retention-full=30"}, ""},
		{"a store without its secrets", settings.Settings{Store: "azure://acme/backups"}, settings.Secrets{}, 0, nil, "passphrase"},
		{"a mount that is not encrypted", settings.Settings{Store: "file:///mnt/nfs"}, settings.Secrets{}, 0, nil, "passphrase"},
		{"no store at all", settings.Settings{Store: "x"}, settings.Secrets{}, 0, nil, "a repository URL is"},
	} {
		c, repo, err := composeConfig(n, tc.settings, tc.secrets,
			localRepos(n, [settings.LocalRepoCount]string{"n1", "n2"}, 3, func(string) bool { return true }))
		text := ""
		if err == nil {
			text, err = c.Render()
		}
		errtest.Check(t, tc.name, err, tc.wantErr)
		if repo != tc.repo {
			t.Errorf("%s: repository %d, want %d", tc.name, repo, tc.repo)
		}
		for _, line := range tc.want {
			if !strings.Contains(text, "\n"+line+"\n") {
				t.Errorf("%s: no line %s in:\n%s", tc.name, line, text)
			}
		}
	}
}

func TestCopyProcesses(t *testing.T) {
	for cpus, want := range map[int][2]int{1: {1, 4}, 2: {2, 4}, 6: {3, 4}, 16: {8, 8}} {
		if got := [2]int{copyProcesses(cpus, pgbackrest.Directory), copyProcesses(cpus, pgbackrest.S3)}; got != want {
			t.Errorf("%d cores: got %v, want %v", cpus, got, want)
		}
	}
}

// For archive-push, the script exits while the channel is still connected to pgBackRest's pipes.
func TestConnectScriptExitsBeforeChannel(t *testing.T) {
	dir := t.TempDir()
	// The shell stands in for pgha, and so runs the file that is named like the command.
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "backup-channel"), []byte(`read line; echo "$line $3"`), 0o600))
	b := &Access{n: &node.Node{}, Deps: Deps{Executable: "/bin/sh"}}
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
