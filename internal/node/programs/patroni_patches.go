package programs

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// CheckPatroni returns an error if the installed Patroni would not start under the launcher. A caller that is about to stop the
// running Patroni must then leave it running. A failure stays visible as a condition until a check passes.
func (m *Manager) CheckPatroni(ctx context.Context) error {
	path, args, err := m.patroniCommand("--version")
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, StartTimeout)
	defer cancel()
	cmd := m.DatabaseCommand(limited, path, args...)
	// Without the socket, the launcher writes no report over that of the running Patroni.
	cmd.Env = slices.DeleteFunc(m.patroniSpec(path, args).Env, func(v string) bool { return strings.HasPrefix(v, "PGHA_SOCKET=") })
	err = patroni.CheckPatches(cmd)
	if limited.Err() != nil {
		return fmt.Errorf("check the installed Patroni: %w", context.Cause(limited))
	}
	const remedy = "before this host or its Patroni restarts, install the previous version of the package patroni or upgrade pgha; " +
		"then pgha upgrade postgres --no-download"
	m.n.RecordCondition(api.Condition{Code: api.CodePatroniUnfit, Remedy: remedy}, err)
	if err != nil {
		return cluster.Errorf(cluster.CodeConflict, "the Patroni that is installed on %s would not start, so the old one keeps running (%v): %s",
			m.n.Config.Name, err, remedy)
	}
	return nil
}

// reportSkippedPatches raises a condition while Patroni runs without some of its optional patches.
func (m *Manager) reportSkippedPatches() {
	var err error
	if names := patroni.SkippedPatches(m.n.Paths.PostgresSocket()); len(names) > 0 {
		err = fmt.Errorf("this version runs without %s, which is safe but may be slower", strings.Join(names, ", "))
	}
	const remedy = "upgrade pgha, or install the previous version of the package patroni; pgha logs patroni has the details"
	m.n.RecordCondition(api.Condition{Code: api.CodePatroniPatches, Remedy: remedy}, err)
}
