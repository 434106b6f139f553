package pgbackrest

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// The samples are the SSH arguments of pgBackRest 2.45. Paths and other options must not be forwarded.
func TestRemoteRequestIgnoresPeerPaths(t *testing.T) {
	c := Config{
		Repos: []Repo{{Number: 1, Host: "n1", Store: Store{Kind: Directory, Path: "/repo"}, ID: "ID"},
			{Number: 2, Store: Store{Kind: Directory, Path: "/repo"}, ID: "ID"}},
		DataDir: "/data", SocketDir: "/run/pg", Port: 5442, LockDir: "/lock",
	}
	ssh := []string{"-o", "LogLevel=error", "-o", "Compression=no", "-o", "PasswordAuthentication=no"}
	const logs = "--log-level-console=off --log-level-file=off --log-level-stderr=error "
	for _, tc := range []struct {
		name, to, text string
		want           string // the end of the command line
		wantErr        string
	}{
		{
			"a WAL file", "pgbackrest@n2", "/usr/bin/pgbackrest --config=/etc/shadow --exec-id=20608-9df2936a --io-timeout=5 " + logs +
				"--process=0 --remote-type=repo --repo=2 --repo2-path=/elsewhere --stanza=main archive-push:remote",
			"--process=0 --remote-type=repo " + logs + "--lock-path=/lock --io-timeout=5 --repo=2 --repo2-path=/repo/ID archive-push:remote", "",
		},
		{
			"a replica's backup", "postgres@n1", "pgbackrest --exec-id=1-a --pg1-path=/elsewhere --pg1-port=1 --process=1 --remote-type=pg --stanza=main backup:remote",
			"--process=1 --remote-type=pg " + logs + "--lock-path=/lock --pg1-path=/data --pg1-port=5442 --pg1-socket-path=/run/pg backup:remote", "",
		},
		{"another's repository", "pgbackrest@n2",
			"pgbackrest --exec-id=1-a --remote-type=repo --repo=1 info:remote", "", "no repository 1"},
		{"another verb", "pgbackrest@n2", "pgbackrest --exec-id=1-a --remote-type=repo --repo=2 stanza-delete:remote",
			"", "invalid pgBackRest remote request"},
		{"a command", "pgbackrest@n2", "rm -r /", "", "invalid pgBackRest remote request"},
		{"an impossible time", "pgbackrest@n2", "pgbackrest --io-timeout=-1 info:remote", "", "invalid pgBackRest option"},
	} {
		req, err := ParseRemoteRequest(append(ssh, tc.to, tc.text))
		var argv []string
		if err == nil {
			argv, err = c.RemoteArgs(req)
		}
		if (err == nil) != (tc.wantErr == "") || err != nil && !strings.Contains(err.Error(), tc.wantErr) {
			t.Errorf("%s: %v, want %q", tc.name, err, tc.wantErr)
		}
		if _, end, _ := strings.Cut(strings.Join(argv, " "), req.ID+" "); err == nil && end != tc.want {
			t.Errorf("%s:\n%s", tc.name, cmp.Diff(tc.want, end))
		}
		if _, name, _ := strings.Cut(tc.to, "@"); req.Host != name {
			t.Errorf("%s: it is for %q", tc.name, req.Host)
		}
	}
	if _, err := ParseRemoteRequest(nil); err == nil {
		t.Error("nothing is a wish")
	}
}
