package engine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/pg/patroni"
)

// reconcileExternal saves the unlogged rows of former data, and then applies [external.State.Reconcile].
func (s *Server) reconcileExternal(ctx context.Context) ([]string, error) {
	saved, err := s.exportUnlogged(ctx)
	if err != nil {
		return nil, err
	}
	notes, err := s.External.Reconcile(ctx, s.Connect)
	if err != nil || s.External.Staging {
		return notes, err
	}
	return append(saved, notes...), nil
}

// disableStagingJobs removes the job libraries from each level of a staging copy's configuration, so that resetting one
// level does not enable them again. It appends an override, because included files can be outside the data directory.
func (w Workspace) disableStagingJobs(ctx context.Context) error {
	if !w.External.Staging {
		return nil
	}
	const setting = "shared_preload_libraries"
	for _, name := range []string{api.WhereInitdb, "postgresql.conf", patroni.AutoConf} {
		path := filepath.Join(w.DataDir(), name)
		conf, err := fsx.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("disable scheduled jobs: %w", err)
		}
		// With the real data directory, postgresql.auto.conf would hide the value in this file.
		value, err := w.RunTool(ctx, "postgres", "-C", setting, "-D", "/", "-c", "data_directory=/", "-c", "config_file="+path)
		if err != nil {
			return fmt.Errorf("disable scheduled jobs: %w", err)
		}
		if strings.TrimSpace(value) == "" {
			continue
		}
		conf = fmt.Appendf(conf, "\n%s = '%s'\n", setting, strings.NewReplacer(`\`, `\\`, "'", "''").Replace(WithoutJobLibraries(value)))
		if err := fsx.WriteFile(path, conf, 0o600, w.UID, w.GID); err != nil {
			return fmt.Errorf("disable scheduled jobs: %w", err)
		}
	}
	return nil
}
