//go:build full

package security

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/user"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"pgha/api"
	"pgha/internal/model/pki"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

var hosts = []string{"n1", "n2", "witness"}

func TestDocumentedFileModes(t *testing.T) { checkDocumentedFileModes(t, clustertest.Shared(t, bin)) }

// TestSecretsDoNotLeak checks that after routine operations every secret exists only in its intended location.
func TestSecretsDoNotLeak(t *testing.T) {
	c := clustertest.Shared(t, bin)
	var userSecrets clustertest.Secrets // handled by operators; must not be stored anywhere
	var disableBackups func()
	c.Setup(t, func(t *testing.T) {
		userSecrets = clustertest.Secrets{}
		userSecrets.AddToken(t, "n2's token", c.BootstrapResult.Data.Token)
		userSecrets.AddToken(t, "the witness's token", c.BootstrapResult.Witness.Token)
		disableBackups = c.EnableBackups(t)
		c.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) {
			maps.Copy(userSecrets, clustertest.LoadSecrets(t, c.Bed, "n1")) // about to be rotated
			delete(userSecrets, "the sealing key")
			delete(userSecrets, "the sealing key, raw")
			delete(userSecrets, "secret of backups") // still needed to decrypt existing backups
			runSecretCommands(t, c, userSecrets)
		})
	})
	c.Step(t, "hosts and command output", func(t *testing.T, _ *testbed.Writer) { checkNoSecretLeaks(t, c, userSecrets) })
	c.Step(t, "report", func(t *testing.T, _ *testbed.Writer) { checkReportContents(t, c, userSecrets) })
	disableBackups()
}

// TestWrongFileModes checks that a starting daemon verifies the modes and owners of its files.
func TestWrongFileModes(t *testing.T) {
	c := clustertest.Shared(t, bin)
	c.MustRun(t, "n2", "snapshot", "save") // a new node may not have the snapshot directory yet
	c.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) { checkFileModeEnforcement(t, c) })
}

// runSecretCommands runs commands that handle secrets, and adds the secrets to userSecrets.
func runSecretCommands(t *testing.T, c *clustertest.Cluster, userSecrets clustertest.Secrets) {
	var created struct {
		Password string `json:"password"`
	}
	clustertest.Decode(t, c.MustRun(t, "n1", "user", "create", "alice", "--json"), &created)
	userSecrets["alice's password"] = []byte(created.Password)
	clustertest.Decode(t, c.MustRun(t, "n2", "user", "passwd", "alice", "--json"), &created)
	userSecrets["alice's new password"] = []byte(created.Password)
	for label, v := range userSecrets {
		if len(v) < 16 {
			t.Fatalf("%s is %q", label, v)
		}
	}
	var token struct{ Token string }
	clustertest.Decode(t, c.MustRun(t, "n1", "token", "create", "--json"), &token)
	userSecrets.AddToken(t, "an open token", token.Token)
	for _, command := range []string{"admin-password", "scrape-token"} {
		for i, args := range [][]string{{command, "--json"}, {command, "--new", "--json"}} {
			var a api.CredentialAnswer
			clustertest.Decode(t, c.MustRun(t, hosts[i], args...), &a)
			userSecrets[strings.Join(args, " ")] = []byte(a.Secret)
		}
	}
	c.MustRun(t, "n1", "rotate", "passwords")
	c.MustRun(t, "n1", "cert", "renew")
	c.MustRun(t, "n1", "snapshot", "save")
	c.MustRun(t, "n2", "psql", "-X", "-c", "SELECT 1")
	c.MustRun(t, "n1", "config", "set", "postgresql.work_mem=5MB")
}

func checkNoSecretLeaks(t *testing.T, c *clustertest.Cluster, userSecrets clustertest.Secrets) {
	all := maps.Clone(userSecrets)
	for _, host := range []string{"n1", "n2"} {
		for label, v := range clustertest.LoadSecrets(t, c.Bed, host) {
			all[label+" now, "+host] = v
		}
	}
	// Positive control: the search finds secrets in their intended locations.
	nodeSecrets := clustertest.LoadSecrets(t, c.Bed, "n1")
	locations := clustertest.FindSecrets(t, c.Bed, "n1", false, nodeSecrets)
	for _, want := range []string{"/var/lib/pgha/patroni/patroni.yml (mode 0640) of n1 holds password patroni_rest",
		"/var/lib/pgha/pki/sealing.key (mode 0600) of n1 holds the sealing key",
		"/var/lib/pgha/pki/postgres.pem (mode 0600) of n1 holds key postgres",
		"/var/lib/pgha/stats-password (mode 0600) of n1 holds password stats_page",
		"/var/lib/pgha/backup/pgbackrest.conf (mode 0640) of n1 holds secret of backups"} {
		if !slices.Contains(locations, want) {
			t.Errorf("the search does not find: %s; it finds %s", want, strings.Join(locations, "; "))
		}
	}
	for _, host := range []string{"n1", "n2"} {
		for _, found := range clustertest.FindSecrets(t, c.Bed, host, true, clustertest.LoadSecrets(t, c.Bed, host)) {
			t.Error(found)
		}
	}
	for _, host := range hosts {
		secrets := userSecrets
		if host == "witness" {
			secrets = all
		}
		for _, found := range clustertest.FindSecrets(t, c.Bed, host, false, secrets) {
			t.Error(found)
		}
	}
	// Command output must contain no secret.
	for _, host := range hosts {
		for _, args := range [][]string{{"events", "--json"}, {"status", "--json"}, {"member", "list", "--json"},
			{"config", "show"}, {"cert", "list"}, {"token", "list", "--json"}, {"logs"}} {
			out, err := c.Pgha(clustertest.Within(t, clustertest.Timeout), host, args...)
			if err != nil && (args[0] != "status" || out == "") { // the exit status of "status" reflects the cluster's health
				t.Fatalf("pgha %s on %s: %v", strings.Join(args, " "), host, err)
			}
			for label, v := range all {
				if strings.Contains(out, string(v)) {
					t.Errorf("pgha %s on %s shows %s", strings.Join(args, " "), host, label)
				}
			}
		}
	}
}

// checkFileModeEnforcement verifies that a world-readable key keeps the daemon from starting while PostgreSQL keeps running.
// Harmless deviations must be repaired and reported.
func checkFileModeEnforcement(t *testing.T, c *clustertest.Cluster) {
	n2 := c.Host("n2")
	key := clustertest.PKI(c.Bed, "n2").BundlePath(pki.RolePatroni)
	if err := c.Signal("n2", syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	chmod := func(path string, mode os.FileMode) {
		t.Helper()
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
	}
	chmod(key, 0o644)
	c.MustFail(t, "n2", []string{"run"}, "/var/lib/pgha/pki/patroni.pem can be read by others (mode 0644)",
		"pgha doctor --fix", "pgha cert renew")
	// Without its daemon, a node can still show all nodes' logs and write a report on itself.
	if out := c.MustRun(t, "n2", "logs", "--all-nodes", "--since", "1h"); !strings.Contains(out, "\nn1 ") ||
		!strings.Contains(out, "\nn2 ") || !strings.Contains(out, "\nwitness ") {
		t.Errorf("the logs of all nodes without a daemon:\n%s", out)
	}
	if files := c.SupportBundle(t, "n2", "--this-node"); !strings.Contains(files["n2/patroni.log"], "I am") ||
		!strings.Contains(files["INDEX.txt"], "the daemon is not running") {
		t.Errorf("a report without a daemon:\n%s", files["INDEX.txt"])
	}
	if err := os.Chown(key, 0, 0); err != nil {
		t.Fatal(err)
	}
	c.MustFail(t, "n2", []string{"run"}, "/var/lib/pgha/pki/patroni.pem can be changed by the owner, user 0")
	// The remedy in the error message suffices.
	c.ExitCode(t, "n2", "doctor", "--fix", "--yes") // it still finds the stopped daemon
	repaired := []string{"/var/lib/pgha/state.json", "/var/lib/pgha/secrets.sealed", "/var/lib/pgha/patroni/patroni.yml"}
	for _, path := range repaired {
		chmod(n2.Path(path), 0o644)
	}
	chmod(n2.Path("/var/lib/pgha/snapshots"), 0o755)
	if err := c.Run(clustertest.Within(t, clustertest.Timeout), "n2"); err != nil {
		t.Fatal(err)
	}
	c.AwaitStatus(t, "n2", "n2 to be back", func(s api.Status) bool { return s.Health == api.Healthy })
	for _, path := range repaired {
		if st, err := os.Stat(n2.Path(path)); err != nil || st.Mode().Perm()&0o007 != 0 {
			t.Errorf("%s was left with mode %v, %v", path, st.Mode(), err)
		}
	}
	err := testbed.Until(clustertest.Within(t, clustertest.Timeout), "the events to tell of it", func() error {
		events := c.MustRun(t, "n2", "events")
		for _, text := range append(repaired, "/var/lib/pgha/snapshots had mode 0755", "pgha rotate passwords") {
			if !strings.Contains(events, text) {
				return fmt.Errorf("there is nothing of %s in\n%s", text, events)
			}
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// checkDocumentedFileModes compares the hosts' files with the table in SECURITY.md. Each file must have the listed mode and
// owner, and exist only on the listed hosts.
func checkDocumentedFileModes(t *testing.T, c *clustertest.Cluster) {
	text, err := os.ReadFile("../../../SECURITY.md")
	if err != nil {
		t.Fatal(err)
	}
	octal := regexp.MustCompile(`^(0[0-7]{3}) ([a-z]+)(?::([a-z]+))?$`)
	name := regexp.MustCompile("`([^`]+)`")
	rows := 0
	for _, line := range strings.Split(string(text), "\n") {
		cells := strings.Split(line, "|")
		if len(cells) != 6 {
			continue
		}
		want := octal.FindStringSubmatch(strings.TrimSpace(cells[2]))
		if want == nil {
			continue
		}
		for _, m := range name.FindAllStringSubmatch(cells[1], -1) {
			path := strings.TrimSuffix(m[1], "/")
			if rest, ok := strings.CutPrefix(path, "…"); ok {
				path = "/var/lib/pgha" + rest
			} else if !strings.HasPrefix(path, "/") {
				path = "/var/lib/pgha/pki/" + path
			}
			rows++
			for _, host := range hosts {
				scope := strings.TrimSpace(cells[4])
				wantExists := scope == "all" || scope == "data" && host != "witness" || scope == host
				st, err := os.Stat(c.Host(host).Path(path))
				switch {
				case !wantExists && !errors.Is(err, fs.ErrNotExist):
					t.Errorf("%s is on %s too (%v)", path, host, err)
				case wantExists && err != nil && path != "/var/lib/pgha/snapshots": // created with the first snapshot
					t.Error(err)
				case wantExists && err == nil:
					if got := fmt.Sprintf("%04o %s", st.Mode().Perm(), fileOwner(t, st, want[3] != "")); got != want[0] {
						t.Errorf("%s on %s: %s, and SECURITY.md says %s", path, host, got, want[0])
					}
				}
			}
		}
	}
	if rows < 15 {
		t.Errorf("only %d files are in the table", rows)
	}
}

// fileOwner returns "user", or "user:group" if group is set.
func fileOwner(t *testing.T, st fs.FileInfo, group bool) string {
	t.Helper()
	sys := st.Sys().(*syscall.Stat_t)
	u, err := user.LookupId(strconv.Itoa(int(sys.Uid)))
	if err != nil {
		t.Fatal(err)
	}
	if !group {
		return u.Username
	}
	g, err := user.LookupGroupId(strconv.Itoa(int(sys.Gid)))
	if err != nil {
		t.Fatal(err)
	}
	return u.Username + ":" + g.Name
}
