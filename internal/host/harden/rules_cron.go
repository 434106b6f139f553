package harden

import (
	"context"
	"fmt"
	"os"
	"slices"
)

func cronRules() []Rule {
	return []Rule{
		{
			ID: "cron-modes", Title: "Only root can read and write system cron jobs", Profile: Server,
			Why:        "write access to these files gives root access",
			Refs:       []string{"CIS Debian 12 1.1.0 2.4.1.2-7", "Lynis SCHD-7704"},
			SkipReason: skipWithoutCron,
			Items: func(context.Context, *Host) ([]Item, error) {
				items := []Item{Perm{Path: "/etc/crontab", Max: 0o600, Owner: "root", Group: "root"}}
				for _, dir := range []string{"hourly", "daily", "weekly", "monthly", "yearly", "d"} {
					items = append(items, Perm{Path: "/etc/cron." + dir, Max: 0o700, Owner: "root", Group: "root"})
				}
				return items, nil
			},
		},
		{
			ID: "cron-allow", Title: "Only listed users can use cron", Profile: Server,
			Why:        "intruders use crontabs for persistence",
			Refs:       []string{"CIS Debian 12 1.1.0 2.4.1.8"},
			Risk:       "accounts other than root, postgres and current crontab owners must be added to /etc/cron.allow to use cron",
			SkipReason: skipWithoutCron,
			Items: func(_ context.Context, h *Host) ([]Item, error) {
				users, err := cronUsers(h)
				if err != nil {
					return nil, err
				}
				items := []Item{Block{Path: "/etc/cron.allow", Lines: users, Mode: 0o640}}
				group := "root"
				// crontab reads the file with its own group's permissions.
				if _, _, ok := h.Group("crontab"); ok {
					group = "crontab"
				}
				items = append(items, Mode{Path: "/etc/cron.allow", Max: 0o640, Owner: "root", Group: group})
				return append(items, Absent{Path: "/etc/cron.deny"}), nil
			},
		},
		{
			ID: "at-allow", Title: "Only listed users can use at", Profile: Server,
			Why:        "intruders use at jobs for persistence",
			Refs:       []string{"CIS Debian 12 1.1.0 2.4.2.1"},
			Risk:       "accounts other than root cannot use at until they are in /etc/at.allow",
			SkipReason: skipWithout("/usr/bin/at", "at is not installed"),
			Items: fixedItems(
				Block{Path: "/etc/at.allow", Lines: []string{"root"}, Mode: 0o640},
				Mode{Path: "/etc/at.allow", Max: 0o640, Owner: "root", Group: "daemon"},
				Perm{Path: "/etc/at.deny", Max: 0o640, Owner: "root", Group: "daemon"},
			),
		},
	}
}

var skipWithoutCron = skipWithout("/usr/sbin/cron", "cron is not installed")

// cronUsers returns the accounts for cron.allow. Existing crontabs keep running regardless, so their owners must be able to edit them.
func cronUsers(h *Host) ([]string, error) {
	users := []string{"root", "postgres"}
	entries, err := os.ReadDir(h.Path("/var/spool/cron/crontabs"))
	if err != nil && h.Exists("/var/spool/cron/crontabs") {
		return nil, fmt.Errorf("list crontabs: %w", err)
	}
	for _, e := range entries {
		if e.Type().IsRegular() && !slices.Contains(users, e.Name()) {
			users = append(users, e.Name())
		}
	}
	return users, nil
}
