package harden

import (
	"fmt"
	"strings"
	"testing"
)

func newHostWithSystem(t *testing.T, system string) *Host {
	t.Helper()
	h, _ := newTestHost(t)
	id, version, _ := strings.Cut(system, " ")
	writeFile(t, h, "/etc/os-release", fmt.Sprintf("ID=%s\nVERSION_ID=%q\n", id, version), 0o644)
	return h
}

func TestCheckSystem(t *testing.T) {
	for system, want := range map[string][2]bool{
		"debian 12": {true, true}, "debian 13": {true, true}, "ubuntu 24.04": {true, true}, "ubuntu 26.04": {true, true},
		"ubuntu 22.04": {false, true}, "debian 11": {}, "rhel 9": {},
	} {
		h := newHostWithSystem(t, system)
		got := [2]bool{h.CheckSystem(Options{}) == nil, h.CheckSystem(Options{IDs: []string{securityUpdatesID}}) == nil}
		if got != want {
			t.Errorf("%s accepts all rules, and the rule for updates: %v, want %v", system, got, want)
		}
	}
}

func TestRulesFitTheSystem(t *testing.T) {
	for _, c := range []struct{ system, file, rule, want, unwanted string }{
		{"debian 12", "", securityUpdatesID, "label=Debian-Security", "Ubuntu"},
		{"ubuntu 24.04", "", securityUpdatesID, "origin=UbuntuESMApps", "Debian"},
		{"rhel 9", "", securityUpdatesID, "unknown for rhel 9", "#clear"},
		{"debian 13", "", "time-servers", "3.debian.pool.ntp.org", "ubuntu"},
		{"ubuntu 24.04", "", "time-servers", "NTP=ntp.ubuntu.com", "debian"},
		{"ubuntu 24.04", "/lib/systemd/system/chrony.service", "time-servers", "is not used", "NTP="},
		{"ubuntu 26.04", "/lib/systemd/system/chrony.service", "time-sync", "chrony", "timesyncd"},
		{"ubuntu 24.04", "", "sudo-defaults", "logfile", "no sudo"},
		{"ubuntu 26.04", "/usr/lib/cargo/bin/sudo", "sudo-defaults", "use_pty", "sudo.log"},
		{"ubuntu 24.04", "", "aide", "!/var/lib/pgha", "-/var"},
		{"ubuntu 26.04", "", "aide", "-/var/lib/pgha", "!/var"},
		{"ubuntu 24.04", "/lib/systemd/system/apport.service", "core-apport", "masked", "not installed"},
		{"debian 12", "", "core-apport", "not installed", "masked"},
		{"ubuntu 24.04", "/proc/modules", "modules-filesystems", "cramfs", "udf"},
		{"ubuntu 24.04", "/proc/sys/net/ipv4/conf/all/log_martians", "sysctl-log-martians", ufwSysctlFile, "has no"},
		{"ubuntu 24.04", "/proc/sys/net/ipv4/icmp_echo_ignore_broadcasts", "sysctl-icmp-ignore-broadcasts", sysctlFile, ufwSysctlFile},
	} {
		h := newHostWithSystem(t, c.system)
		writeFile(t, h, "/etc/sudoers", "", 0o440)
		writeFile(t, h, ufwSysctlFile, "net/ipv4/conf/all/log_martians=0\nnet/ipv4/icmp_echo_ignore_broadcasts=1\n", 0o644)
		if c.file != "" {
			writeFile(t, h, c.file, "0\n", 0o644)
		}
		rule, err := Find(c.rule)
		if err != nil {
			t.Fatal(err)
		}
		got := rule.SkipReason(h)
		if got == "" {
			items, err := rule.Items(t.Context(), h)
			if err != nil {
				t.Fatal(err)
			}
			got = fmt.Sprint(items)
		}
		if !strings.Contains(got, c.want) || strings.Contains(got, c.unwanted) {
			t.Errorf("%s on %s: want %q and no %q in %s", c.rule, c.system, c.want, c.unwanted, got)
		}
	}
}
