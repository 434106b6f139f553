package freshhost

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pgha/internal/base/diskuse"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/message"
	"pgha/internal/pg/pgtool"
	"pgha/internal/pg/postgres"
)

// CheckStorage fails if the database does not fit on the disk or a tablespace directory is missing.
func (h FreshHost) CheckStorage(ctx context.Context, src Source) error {
	backupDirs, err := engine.PlannedLinkedDirs(ctx, src.plan, h.DataDir())
	if err == nil {
		_, err = h.checkTablespaces(backupDirs)
	}
	if err != nil {
		return message.AsRefusal(err)
	}
	free, total, err := host.DiskFree(h.Dir)
	if err != nil {
		return err
	}
	existingSize, err := pgtool.DirSize(h.DataDir()) // an earlier attempt's files are reused
	if err != nil {
		return err
	}
	space := diskuse.Space{Free: free + uint64(existingSize), Total: total}
	if err := node.AdmitCopy(space, uint64(src.Size), diskuse.Low); err != nil {
		return cluster.Errorf(cluster.CodeConflict, "the data disk lacks room: %s", err)
	}
	return nil
}

// checkTablespaces fails if another database uses a tablespace directory of the backup. It returns the directories of an earlier attempt.
func (h FreshHost) checkTablespaces(backupDirs []datadirs.Linked) (currentDirs []datadirs.Linked, err error) {
	if currentDirs, err = datadirs.ListLinked(h.DataDir()); err != nil {
		return nil, err
	}
	for _, p := range backupDirs {
		used, err := datadirs.List(p.BaseDir(), "PG_*")
		if err == nil && len(used) > 0 && !slices.Contains(currentDirs, p) {
			err = cluster.Errorf(cluster.CodeConflict, "a tablespace must be restored into %s, which has another database's files: "+
				"move %s away, and repeat",
				p.BaseDir(), strings.Join(used, " and "))
		}
		if err != nil {
			return nil, err
		}
	}
	return currentDirs, nil
}

// localeSettings name locales that must exist for PostgreSQL to start.
var localeSettings = []string{"lc_messages", "lc_monetary", "lc_numeric", "lc_time"}

// CheckCanStart fails if the host lacks a library or locale that the cluster's settings need. Otherwise the error would appear
// only after the copy, which may take hours.
func (h FreshHost) CheckCanStart(ctx context.Context, src Source, settings map[string]string) error {
	const preload = "shared_preload_libraries"
	err := postgres.CheckPreload(preload, settings[preload], filepath.Join(h.BinDir, "../lib"),
		cmp.Or(settings["dynamic_library_path"], "$libdir"), src.Major)
	if err != nil {
		return cluster.Errorf(cluster.CodeConflict, "PostgreSQL would not start here: %s (%s). Install the package that has this library, as on the lost hosts, and repeat",
			err, preload)
	}
	for _, name := range localeSettings {
		if settings[name] == "" {
			continue
		}
		if _, err := h.RunTool(ctx, "postgres", "-D", "/", "-c", "config_file="+os.DevNull,
			"-c", name+"="+settings[name], "-C", name); err != nil {
			return cluster.Errorf(cluster.CodeConflict, "PostgreSQL would not start here: this host has no locale %s (%s). Choose it in dpkg-reconfigure locales, of the package locales, and repeat",
				settings[name], name)
		}
	}
	return nil
}
