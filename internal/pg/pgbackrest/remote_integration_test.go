//go:build integration || full

package pgbackrest

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"pgha/internal/base/host"
	"pgha/tests/kit/must"
)

// pgBackRest sends its greeting only if it accepts the options.
func TestRemoteRepositoryAcceptsOptions(t *testing.T) {
	user, err := host.Credential("postgres") // pgBackRest 2.60 refuses to run as root
	must.Succeed(t, err)
	dir, err := os.MkdirTemp("", "pgha-remote-") // that user cannot enter t.TempDir
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(dir)) })
	must.Succeed(t, os.Chown(dir, int(user.Uid), int(user.Gid)))
	c := Config{Repos: []Repo{{Number: 1, Store: Store{Kind: Directory, Path: dir + "/repo"}}}, DataDir: dir + "/data", LockDir: dir}
	for _, command := range []string{"archive-get", "archive-push", "check", "info", "repo-get", "repo-ls", "restore", "verify"} {
		argv, err := c.RemoteArgs(RemoteRequest{Verb: command, Type: RemoteRepo, Repo: 1, ID: "1-a"})
		must.Succeed(t, err)
		cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
		cmd.Dir = dir
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &user}
		out, _ := cmd.CombinedOutput() // it fails at the end of its input
		if !strings.Contains(string(out), `"service":"remote"`) {
			t.Errorf("%s: %q", command, out)
		}
	}
}
