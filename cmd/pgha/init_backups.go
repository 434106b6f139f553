package main

import (
	"github.com/urfave/cli/v2"

	"pgha/internal/model/config"
)

// wantsBackups says whether a new cluster keeps backups by itself. An adopted database may
// have others, and what runs in the foreground may be a container, whose disk goes with it.
func wantsBackups(c *cli.Context) bool {
	switch {
	case c.Bool("no-backups"):
		return false
	case c.IsSet("backups"):
		return c.Bool("backups")
	}
	return !c.Bool("no-service") && c.String("adopt") == ""
}

// backupsToCome tells at the end of init what it will do by itself; "" where it will not.
func backupsToCome(paths config.Paths) string {
	s, err := config.LoadState(paths)
	switch {
	case err != nil:
		return "" // the next command tells
	case s.Restored && s.Adopted == "":
		return "A full backup of it is made by itself, in the same store: pgha backup\n"
	case s.Backups:
		return "Backups begin by themselves when the second VM has joined, on the disks of both: pgha backup\n"
	}
	return ""
}
