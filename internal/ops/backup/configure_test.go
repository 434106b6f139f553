package backup

import (
	"log/slog"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

func TestBuildConfig(t *testing.T) {
	file := config.Default()
	file.Name, file.Role, file.Postgres.DataDir = "n2", cluster.RoleData, "/var/lib/pgha/postgres/15/data"
	n := node.New(config.DefaultPaths(), file, config.State{ClusterID: "ID"}, slog.New(slog.DiscardHandler), node.Deps{})
	for _, tc := range []struct {
		name     string
		settings Settings
		secrets  Secrets
		repo     int
		want     []string // lines of the file
		wantErr  string
	}{
		{"the nodes' disks", Settings{}, Secrets{}, 2,
			[]string{"repo1-host=n1", "repo1-path=/var/lib/pgha/backup/repo/ID",
				"repo2-path=/var/lib/pgha/backup/repo/ID", "cmd-ssh=/var/lib/pgha/backup/connect", "repo2-retention-full=3",
				"pg1-path=/var/lib/pgha/postgres/15/data", "pg1-port=5442", "pg1-socket-path=/run/pgha/postgres"}, ""},
		{"a mount", Settings{Store: "file:///mnt/nfs"}, Secrets{Passphrase: "p"}, 3,
			[]string{"repo3-path=/mnt/nfs/ID", "repo3-cipher-pass=p", "repo3-retention-full=14"}, ""},
		{"a store", Settings{Store: "azure://acme/backups/pg", KeepDays: 30}, Secrets{"p", pgbackrest.Key{Secret: "k"}}, 3,
			[]string{"repo3-path=/pg/ID", "repo3-azure-key=k", "repo3-retention-full=30"}, ""},
		{"a store without its secrets", Settings{Store: "azure://acme/backups"}, Secrets{}, 0, nil, "passphrase"},
		{"a mount that is not encrypted", Settings{Store: "file:///mnt/nfs"}, Secrets{}, 0, nil, "passphrase"},
		{"no store at all", Settings{Store: "x"}, Secrets{}, 0, nil, "a repository URL is"},
	} {
		c, repo, err := BuildConfig(n, tc.settings, tc.secrets,
			localRepos(n, [localRepoCount]string{"n1", "n2"}, 3, func(string) bool { return true }))
		text := ""
		if err == nil {
			text, err = c.Render()
		}
		checkError(t, tc.name, err, tc.wantErr)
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
