package pgbackrest

import "context"

// AnyRepo makes [Runner.GetFor] try all repositories.
const AnyRepo = 0

// GetFor is [Runner.Get] for restored data. pgBackRest chooses the archive by a pg_control, and the host may have no other data.
func (r Runner) GetFor(ctx context.Context, dataDir string, repo int, name, to string) error {
	args := []string{"--pg1-path=" + dataDir, "--io-timeout=5"}
	if repo != AnyRepo {
		args = append(args, repoFlag(repo))
	}
	return r.runLogged(ctx, shortTimeout, nil, "archive-get", append(args, name, to)...)
}
