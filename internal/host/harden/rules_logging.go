package harden

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"strings"
)

const journaldConf = "/etc/systemd/journald.conf"

var journaldService = &Service{Reload: [][]string{{"systemctl", "restart", "systemd-journald.service"}}, Unit: "systemd-journald.service"}

const noForwardConf = `# Written by pgha harden; pgha harden revert removes it.
[Journal]
ForwardToSyslog=no
`

func loggingRules() []Rule {
	return []Rule{
		{
			ID: "journald-persistent", Title: "The journal survives a reboot", Profile: Server,
			Why:   "the logs are needed to find the cause of a reboot",
			Refs:  []string{"CIS Debian 12 1.1.0 6.1.2.4", "Lynis LOGG-2130"},
			Risk:  "the journal takes up to a tenth of the disk, at most 4 GB",
			Items: journald("Storage", "persistent"),
		},
		{
			ID: "journald-compress", Title: "The journal is compressed", Profile: Server,
			Why:   "more history fits in the same space",
			Refs:  []string{"CIS Debian 12 1.1.0 6.1.2.3"},
			Items: journald("Compress", "yes"),
		},
		{
			ID: "journald-forward", Title: "The journal is not forwarded to syslog", Profile: Server,
			Why:  "an unused second copy wastes space",
			Refs: []string{"CIS Debian 12 1.1.0 6.1.2.2"},
			SkipReason: func(h *Host) string {
				if h.Exists("/etc/rsyslog.conf") || h.Exists("/etc/syslog-ng/syslog-ng.conf") {
					return "an installed syslog daemon depends on forwarding"
				}
				return ""
			},
			Items: func(ctx context.Context, h *Host) ([]Item, error) {
				items, err := journald("ForwardToSyslog", "no")(ctx, h)
				if h.Exists("/usr/lib/systemd/journald.conf.d/syslog.conf") { // since Debian 13; overrides the main file
					items = append(items,
						File{Path: "/etc/systemd/journald.conf.d/zz-pgha.conf", Content: noForwardConf, Service: journaldService})
				}
				return items, err
			},
		},
		{
			ID: "rsyslog-file-mode", Title: "rsyslog's files are not world-readable", Profile: Server,
			Why:        "logs contain names, addresses and sometimes passwords",
			Refs:       []string{"CIS Debian 12 1.1.0 6.1.3.4", "ANSSI R71"},
			SkipReason: skipWithout("/etc/rsyslog.conf", "no rsyslog"),
			Items: fixedItems(Setting{
				Path: "/etc/rsyslog.conf", Name: "$FileCreateMode", Value: "0640", Sep: " ",
				OK: func(v string) bool { return v == "0600" },
				Service: &Service{Check: [][]string{{"rsyslogd", "-N1"}},
					Reload: [][]string{{"systemctl", "restart", "rsyslog.service"}}, Unit: "rsyslog.service"},
			}),
		},
		{
			ID: "log-file-modes", Title: "Logs are not world-readable", Profile: Server,
			Why:   "logs contain names, addresses and sometimes passwords",
			Refs:  []string{"CIS Debian 12 1.1.0 6.1.4.1"},
			Risk:  "only root and a log's group can read it; last and w still work for root",
			Items: logModeItems,
		},
		{
			ID: "log-login-modes", Title: "Login records stay private after a reboot", Profile: Server,
			Why:  "the system resets their permissions at every boot",
			Refs: []string{"CIS Debian 12 1.1.0 6.1.4.1"},
			SkipReason: func(h *Host) string {
				data, err := h.ReadFile("/usr/lib/tmpfiles.d/var.conf")
				if err != nil || !strings.Contains(string(data), "/var/log/wtmp") {
					return "this release does not create login records at boot"
				}
				return ""
			},
			Items: func(context.Context, *Host) ([]Item, error) {
				// The first line for a path wins, and files are read in name order.
				return []Item{File{Path: "/etc/tmpfiles.d/00-pgha.conf", Content: loginRecordsConf}}, nil
			},
		},
	}
}

const loginRecordsConf = `# Written by pgha harden; pgha harden revert removes it.
f /var/log/wtmp 0640 root utmp -
f /var/log/btmp 0640 root utmp -
f /var/log/lastlog 0640 root utmp -
`

// logModeItems restricts existing logs, and the logrotate settings that would recreate them world-readable.
func logModeItems(_ context.Context, h *Host) ([]Item, error) {
	// apt makes its logs world-readable on every run, but never their directory.
	items := []Item{Perm{Path: "/var/log/apt", Max: 0o750}}
	for _, dir := range []string{"/var/log", "/var/log/installer", "/var/log/unattended-upgrades"} {
		entries, err := os.ReadDir(h.Path(dir))
		if err != nil && h.Exists(dir) {
			return nil, fmt.Errorf("list logs: %w", err)
		}
		for _, e := range entries {
			if e.Type().IsRegular() && !isRotatedLog(e) {
				items = append(items, Perm{Path: dir + "/" + e.Name(), Max: 0o640})
			}
		}
	}
	for _, log := range [][2]string{{"dpkg", "root"}, {"alternatives", "root"}, {"wtmp", "utmp"}, {"btmp", "utmp"}} {
		if path := "/etc/logrotate.d/" + log[0]; h.Exists(path) {
			items = append(items, Setting{
				Path: path, Name: "create", Value: "640 root " + log[1], Sep: " ",
				OK: func(v string) bool {
					mode, _, _ := strings.Cut(v, " ")
					mode = strings.TrimPrefix(mode, "0")
					return mode == "640" || mode == "600" || mode == "440" || mode == "400"
				},
			})
		}
	}
	return items, nil
}

// isRotatedLog reports whether e is an old log. logrotate renames and deletes such files, so their mode could not be restored.
func isRotatedLog(e fs.DirEntry) bool {
	name := strings.TrimSuffix(e.Name(), ".gz")
	end := name[strings.LastIndexByte(name, '.')+1:]
	return end != name && end != "" && strings.Trim(end, "0123456789-") == ""
}

// journald returns a rule's Items function for one setting of journald.conf.
func journald(key, value string) func(context.Context, *Host) ([]Item, error) {
	return fixedItems(Setting{
		Path: journaldConf, Section: "Journal", Name: key, Value: value, Sep: "=",
		Service: journaldService,
	})
}
