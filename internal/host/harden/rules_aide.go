package harden

import (
	"context"
	"regexp"
	"strings"
)

func aideRules() []Rule {
	return []Rule{
		{
			ID: "aide", Title: "AIDE detects changes to system files", Profile: Strict,
			Why:  "files replaced by an intruder are detected within a day",
			Refs: []string{"CIS Debian 12 1.1.0 6.3.1", "CIS Debian 12 1.1.0 6.3.2", "ANSSI R76", "Lynis FINT-4350"},
			Risk: "AIDE reads the system files now and then daily, in the background at the lowest priority; " +
				"database files are excluded",
			SkipReason: SkipInContainer,
			Items: func(_ context.Context, h *Host) ([]Item, error) {
				return []Item{
					// Write this first, or the package's timer would scan the database files.
					File{Path: "/etc/aide/aide.conf.d/31_aide_pgha", Content: aideConf(h)},
					Packages{Names: []string{"aide", "aide-common"}},
					Unit{Name: "dailyaidecheck.timer", State: Enabled},
					Command{
						// A running initialization counts: it takes minutes, and Apply does not wait.
						Name: "database of AIDE", Want: "there",
						Get: []string{"find", "/var/lib", "/run/systemd/transient",
							"-maxdepth", "2", "(", "-path", "/var/lib/aide/aide.db", "-o",
							"-name", "pgha-aideinit.service", ")", "-printf", "there", "-quit"},
						Set: func(value string) [][]string {
							if value == "" {
								return [][]string{
									{"systemctl", "stop", "pgha-aideinit*"}, // a pattern may match nothing
									{"rm", "-f", "/var/lib/aide/aide.db", "/var/lib/aide/aide.db.new"},
								}
							}
							return [][]string{{
								"systemd-run", "--unit=pgha-aideinit", "--collect",
								"--property=Nice=19", "--property=IOSchedulingClass=idle",
								"--property=CPUWeight=idle", "aideinit", "--yes", "--force",
							}}
						},
					},
				}, nil
			},
		},
	}
}

var dataDirLine = regexp.MustCompile(`(?m)^\s+data_dir:\s*["']?(/[^"'\s]+)`)

// aideConf returns a configuration that excludes volatile files: data, WAL and cluster state.
func aideConf(h *Host) string {
	excludePrefix := "!"
	// Later releases have AIDE 0.19, which descends into paths excluded with "!".
	if name := h.System().Codename; name != "bookworm" && name != "noble" {
		excludePrefix = "-"
	}
	lines := []string{"# Written by pgha harden; pgha harden revert removes it."}
	for _, dir := range []string{"/var/lib/postgresql", "/var/lib/pgha", "/var/log/pgha",
		"/run/pgha", "/var/lib/pgbackrest", "/var/backups"} {
		lines = append(lines, excludePrefix+dir)
	}
	if data, err := h.ReadFile("/etc/pgha/pgha.yml"); err == nil {
		for _, m := range dataDirLine.FindAllSubmatch(data, -1) {
			lines = append(lines, excludePrefix+regexp.QuoteMeta(string(m[1])))
		}
	}
	return strings.Join(lines, "\n") + "\n"
}
