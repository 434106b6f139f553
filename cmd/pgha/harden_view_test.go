package main

import (
	"slices"
	"strings"
	"testing"

	"pgha/internal/host/harden"
)

// The rules that a fresh data node on Debian 13 does not meet, and those that do not apply to it.
var (
	freshOpenRules = strings.Fields(`
		sysctl-no-forwarding sysctl-no-send-redirects sysctl-icmp-ignore-bogus sysctl-icmp-ignore-broadcasts
		sysctl-no-accept-redirects sysctl-no-secure-redirects sysctl-rp-filter sysctl-no-source-route sysctl-log-martians
		sysctl-syncookies sysctl-no-router-advertisements sysctl-rfc1337 core-limits core-systemd mount-dev-shm banner-motd
		banner-issue banner-issue-net sshd-config-mode sshd-ciphers sshd-kex sshd-macs sshd-max-auth-tries sshd-max-sessions
		sshd-max-startups sshd-login-grace sshd-client-alive sshd-log-level sshd-banner sshd-no-empty-passwords
		sshd-no-user-environment sshd-no-rhosts sshd-no-host-based sshd-pam sshd-no-x11 sshd-limit-access pam-password-quality
		pam-password-history pam-faillock pam-no-empty-password login-defs-umask shell-umask sudo-defaults sudo-file-modes
		updates-security journald-persistent journald-compress journald-forward log-file-modes pg-authentication-timeout
		pg-log-connections pg-log-statement pg-log-replication`)
	freshSkippedRules = strings.Fields(`
		sysctl-aslr sysctl-ptrace sysctl-links sysctl-dmesg sysctl-kptr sysctl-perf sysctl-bpf modules-filesystems
		modules-usb-storage modules-firewire modules-network core-apport core-suid apparmor apparmor-unconfined sshd-root-login
		time-sync time-servers service-avahi service-cups service-rpcbind service-nfs-server service-nis service-telnet
		service-xinetd service-tftp service-bluetooth cron-modes cron-allow at-allow rsyslog-file-mode log-login-modes`)
)

// freshReport returns the report of a fresh data node, in which the open rules have the given status.
func freshReport(open harden.Status) (report harden.Report) {
	for _, rule := range harden.Rules() {
		r := harden.Result{ID: rule.ID, Title: rule.Title, Status: harden.OK}
		if slices.Contains(freshOpenRules, rule.ID) {
			r.Status, r.Reboot = open, rule.Reboot && open == harden.Applied
		} else if slices.Contains(freshSkippedRules, rule.ID) {
			r.Status = harden.Skipped
		}
		if rule.Profile == harden.Server {
			report.Results = append(report.Results, r)
		}
	}
	return report
}

// freshChanges returns a change for each open rule, with the real settings of those for PostgreSQL.
func freshChanges(t *testing.T) (changes []harden.Change) {
	t.Helper()
	for _, id := range freshOpenRules {
		change := harden.Change{Rules: []string{id}}
		if isClusterRule(id) {
			items, err := findRule(id).Items(t.Context(), nil)
			if err != nil {
				t.Fatal(err)
			}
			change.After = items[0].Wanted()
		}
		changes = append(changes, change)
	}
	return changes
}

func TestHardenScreens(t *testing.T) {
	view := hardenView{options: harden.Options{Profile: harden.Server}}
	var check, applied, manual strings.Builder
	view.printCheck(&check, freshReport(harden.Noncompliant), nil)
	checkScreen(t, "harden-check", check.String())
	checkScreen(t, "harden-apply-question", view.applyQuestion(freshChanges(t), freshReport(harden.Noncompliant))+" [y/N]\n")
	report := freshReport(harden.Applied)
	view.printApplied(&applied, report)
	checkScreen(t, "harden-apply", applied.String())
	i := slices.IndexFunc(report.Results, func(r harden.Result) bool { return r.ID == "pg-superusers" })
	report.Results[i] = harden.Result{ID: "pg-superusers", Status: harden.Noncompliant, Note: "manual action required",
		Found: []string{"other superusers: boss"}, Wanted: []string{"other superusers: none"}}
	view.printApplied(&manual, report)
	checkScreen(t, "harden-apply-manual", manual.String())
}

func TestHardenVerboseNamesEveryRule(t *testing.T) {
	view := hardenView{harden.Options{Profile: harden.Server}, true}
	report := freshReport(harden.Noncompliant)
	var check strings.Builder
	view.printCheck(&check, report, nil)
	question := view.applyQuestion(freshChanges(t), report)
	for _, r := range report.Results {
		if !strings.Contains(check.String(), r.Title) {
			t.Errorf("check omits %s", r.ID)
		}
		if r.Status == harden.Noncompliant && !strings.Contains(question, findRule(r.ID).Risk) {
			t.Errorf("the question omits the side effects of %s", r.ID)
		}
	}
}

func TestHardenUndoesOnlyTheChosenRules(t *testing.T) {
	view := hardenView{options: harden.Options{Profile: harden.Server, IDs: []string{"pg-log-statement", "sshd-pam"}}}
	var out strings.Builder
	view.printApplied(&out, harden.Report{Results: []harden.Result{
		{ID: "sshd-pam", Status: harden.OK}, {ID: "pg-log-statement", Status: harden.Applied},
	}})
	const want = "Applied 1 rule for PostgreSQL on all nodes.\nTo undo:\n  pgha harden revert --rule pg-log-statement\n"
	if out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}
