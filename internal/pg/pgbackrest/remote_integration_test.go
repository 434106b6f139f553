//go:build integration || full

package pgbackrest

import (
	"os/exec"
	"strings"
	"testing"
)

// pgBackRest sends its greeting only if it accepts the options.
func TestRemoteRepositoryAcceptsOptions(t *testing.T) {
	c := Config{Repos: []Repo{{Number: 1, Store: Store{Kind: Directory, Path: t.TempDir()}}}, DataDir: t.TempDir(), LockDir: t.TempDir()}
	for _, command := range []string{"archive-get", "archive-push", "check", "info", "repo-get", "repo-ls", "restore", "verify"} {
		argv, err := c.RemoteArgs(RemoteRequest{Verb: command, Type: RemoteRepo, Repo: 1, ID: "1-a"})
		must(t, err)
		out, _ := exec.CommandContext(t.Context(), argv[0], argv[1:]...).CombinedOutput() // it fails at the end of its input
		if !strings.Contains(string(out), `"service":"remote"`) {
			t.Errorf("%s: %q", command, out)
		}
	}
}
