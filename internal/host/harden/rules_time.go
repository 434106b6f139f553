package harden

import (
	"context"
	"regexp"

	"pgha/internal/base/host"
)

func timeRules() []Rule {
	return []Rule{
		{
			ID: "time-sync", Title: "The clock is synchronized", Profile: Server,
			Why:        "certificates, logs and leases depend on the clock",
			Refs:       []string{"CIS Debian 12 1.1.0 2.3.1.1", "ANSSI R71", "Lynis TIME-3104"},
			SkipReason: SkipInContainer,
			Items:      timeSyncItems,
		},
		{
			ID: "time-servers", Title: "NTP servers are configured explicitly", Profile: Server,
			Why:  "an untrusted time server can shift the clock",
			Refs: []string{"CIS Debian 12 1.1.0 2.3.2.1", "CIS Debian 12 1.1.0 2.3.3.1"},
			SkipReason: func(h *Host) string {
				if reason := SkipInContainer(h); reason != "" {
					return reason
				}
				if d := timeDaemon(h); d != "" && d != timesyncd {
					return "systemd-timesyncd is not used"
				}
				return ""
			},
			Items: timeServerItems,
		},
	}
}

const (
	timesyncd       = "systemd-timesyncd.service"
	timesyncdDropIn = "/etc/systemd/timesyncd.conf.d/50-pgha.conf"
)

// timeDaemon returns the unit of the installed NTP daemon, or "".
func timeDaemon(h *Host) string {
	for _, unit := range []string{"chrony.service", "ntpsec.service", "openntpd.service", "ntp.service", timesyncd} {
		if isUnitInstalled(h, unit) {
			return unit
		}
	}
	return ""
}

// timeSyncItems prefers the installed NTP daemon. The packages conflict, so installing another would remove it.
func timeSyncItems(_ context.Context, h *Host) ([]Item, error) {
	unit := timeDaemon(h)
	if unit == "" || unit == timesyncd {
		return []Item{
			Packages{Names: []string{"systemd-timesyncd"}},
			Unit{Name: timesyncd, State: Enabled},
		}, nil
	}
	return []Item{Unit{Name: unit, State: Enabled}}, nil
}

var ntpLine = regexp.MustCompile(`(?m)^\s*NTP\s*=\s*\S`)

// timeServerItems keeps the configured NTP servers. If there are none, it configures the distribution's, which timesyncd already
// uses by default.
func timeServerItems(_ context.Context, h *Host) ([]Item, error) {
	paths, err := h.glob("/etc/systemd/timesyncd.conf.d/*.conf")
	if err != nil {
		return nil, err
	}
	for _, path := range append(paths, "/etc/systemd/timesyncd.conf") {
		if path == timesyncdDropIn {
			continue
		}
		if data, err := h.ReadFile(path); err == nil && ntpLine.Match(data) {
			return []Item{Probe{Name: "time servers", Want: "NTP= in timesyncd's configuration",
				Check: func(context.Context, *Host) (string, bool, error) {
					return "NTP= is in " + path, true, nil
				}}}, nil
		}
	}
	servers := "0.debian.pool.ntp.org 1.debian.pool.ntp.org 2.debian.pool.ntp.org 3.debian.pool.ntp.org"
	if h.System().ID == host.Ubuntu {
		servers = "ntp.ubuntu.com"
	}
	return []Item{File{
		Path:    timesyncdDropIn,
		Content: "# Written by pgha harden; pgha harden revert removes it.\n[Time]\nNTP=" + servers + "\n",
		Service: &Service{Reload: [][]string{{"systemctl", "restart", timesyncd}}, Unit: timesyncd},
	}}, nil
}
