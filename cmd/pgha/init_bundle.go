package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"pgha/internal/base/textfile"
	"pgha/internal/ops/backup"
	"pgha/internal/ops/recovery"
	"pgha/internal/pg/pgbackrest"
)

// readRecoveryKey reads the recovery key from its flag or file, and applies --store and --key-file to it.
func readRecoveryKey(c *cli.Context) (key backup.RecoveryKey, err error) {
	text := c.String("restore")
	switch file := c.String("restore-file"); {
	case file != "" && text != "":
		return key, errors.New("give the key with --restore or with --restore-file, not with both")
	case file != "":
		if text, err = textfile.Read(file); err != nil {
			return key, fmt.Errorf("read the recovery key: %w", err)
		}
	case text != "":
		text = hideArgument(text)
		fmt.Fprintln(os.Stderr, "warning: --restore leaves the recovery key in the shell's history and in sudo's command line and log: "+
			"use --restore-file FILE")
	}
	if key, err = backup.ParseRecoveryKey(text); err != nil {
		return key, err
	}
	if c.IsSet("store") {
		if key, err = key.MovedTo(c.String("store"), c.IsSet("key-file")); err != nil {
			return key, fmt.Errorf("--store: %w", err)
		}
	}
	return withStoreKey(c, key)
}

// openedBundle is a recovery bundle with its unpacked state.
type openedBundle struct {
	backup.Bundle
	left recovery.Left
}

// newestBundle reads the repository's recovery bundles and returns the newest. It unpacks them below dir.
func newestBundle(ctx context.Context, p *progress, key backup.RecoveryKey, engine pgbackrest.Runner, repo int,
	backups []pgbackrest.Backup, dir string,
) (openedBundle, error) {
	if len(backups) == 0 {
		return openedBundle{}, fmt.Errorf("%s has no backup of this cluster: use --store to name the location that contains the directory %s",
			key.Store, key.ClusterID)
	}
	bundles, damaged, err := key.Bundles(ctx, engine, repo, backups)
	for _, file := range damaged {
		p.say("warning: the recovery bundle %s is damaged: recent changes of settings, CA and passwords may be lost", file)
	}
	if err != nil {
		return openedBundle{}, err
	}
	var all []openedBundle
	for _, b := range bundles {
		left, err := recovery.OpenHeritage(ctx, b.State, dir)
		if err != nil {
			return openedBundle{}, err
		}
		all = append(all, openedBundle{b, left})
	}
	return slices.MaxFunc(all, compareBundles), nil
}

// compareBundles orders bundles by generation, then by etcd's revision. The nodes' clocks may differ.
func compareBundles(a, b openedBundle) int {
	g, h := a.Generation, b.Generation
	return cmp.Or(cmp.Compare(g.Number, h.Number), g.At.Compare(h.At), cmp.Compare(g.ID, h.ID),
		cmp.Compare(a.left.Info.Revision, b.left.Info.Revision))
}
