package main

import (
	"slices"

	"github.com/urfave/cli/v2"
)

// commandGroups is the layout of pgha --help. urfave/cli sorts the groups by title.
var commandGroups = []struct {
	title    string
	commands []string
}{
	{"Daily use", []string{"status", "watch", "top", "doctor", "psql", "logs", "events", "backup", "switchover"}},
	{"Databases and settings", []string{"db", "user", "import", "config"}},
	{"Installation and membership", []string{"init", "join", "up", "token", "member", "leave", "reset"}},
	{"Maintenance", []string{"maintenance", "restart", "reload", "reboot", "updates", "upgrade", "collation", "pause", "resume"}},
	{"Monitoring", []string{"notify", "page", "admin-password", "monitoring", "scrape-token", "report"}},
	{"Recovery", []string{"restore", "failover", "drill", "reinit", "recover", "site", "snapshot"}},
	{"Security", []string{"firewall", "cert", "rotate", "harden"}},
	{"Tools", []string{"help", "demo", "run", "completion", "version"}},
}

// groupCommands sets the categories and the order of commands from commandGroups.
func groupCommands(commands []*cli.Command) {
	var order []string
	for _, g := range commandGroups {
		order = append(order, g.commands...)
		for _, c := range commands {
			if slices.Contains(g.commands, c.Name) {
				c.Category = g.title
			}
		}
	}
	slices.SortStableFunc(commands, func(a, b *cli.Command) int { return slices.Index(order, a.Name) - slices.Index(order, b.Name) })
}
