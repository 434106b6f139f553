package main

import "strings"

// reason explains why findings are not fixed.
type reason struct {
	text     string
	findings []string // OpenSCAP rules, or Lynis tests with optional detail
}

// reasonFor returns a finding's index in reasons, or -1. A match that includes the detail takes precedence over a match of the test ID.
func reasonFor(finding string) int {
	test, _, _ := strings.Cut(finding, " ")
	general := -1
	for i, r := range reasons {
		for _, f := range r.findings {
			if f == finding {
				return i
			}
			if f == test {
				general = i
			}
		}
	}
	return general
}

var reasons = []reason{
	{"pgha owns the firewall. The content knows only ufw, iptables and nftables.service.",
		[]string{"firewall_single_service_active", "package_ufw_installed", "service_nftables_enabled"}},
	{"Logs are in the journal, on disk. The content asks for rsyslog and for the journal at once.",
		[]string{"journald_forward_to_syslog", "package_rsyslog_installed", "rsyslog_filecreatemode", "service_rsyslog_enabled"}},
	{"A log host is not the node's to choose: see 6.1.2.1.",
		[]string{"package_systemd-journal-remote_installed", "systemd_journal_upload_server_tls",
			"systemd_journal_upload_url", "LOGG-2154"}},
	{"One time daemon is kept: here systemd-timesyncd.",
		[]string{"package_chrony_installed"}},
	{"Strict reverse path filtering would drop packets: see 3.3.7.",
		[]string{"sysctl_net_ipv4_conf_all_rp_filter", "sysctl_net_ipv4_conf_default_rp_filter"}},
	{"Router advertisements stay on where the host needs them: see 3.3.11.",
		[]string{"sysctl_net_ipv6_conf_all_accept_ra", "sysctl_net_ipv6_conf_default_accept_ra"}},
	{"Homes belong to people, who could lead root elsewhere: `pgha harden check` only shows them.",
		[]string{"file_permission_user_init_files", "file_permissions_home_directories", "HOME-9304"}},
	{"AIDE makes its first database in the background. The host was shut down before that was done; `pgha harden apply` begins it again.",
		[]string{"FINT-4316"}},
	{"The scanner does not know how Debian 12 names AIDE's database, checksums and timer (`dailyaidecheck.timer`).",
		[]string{"aide_build_database", "aide_periodic_checking_systemd_timer", "FINT-4402"}},
	{"`crontab` reads `/etc/cron.allow` by its group: with root's, nobody but root could use cron.",
		[]string{"file_groupowner_cron_allow"}},
	{"`at` is not installed.",
		[]string{"file_at_allow_exists"}},
	{"Only the programs that write these logs, and root, may read them. The group `adm` would read statements with data.",
		[]string{"file_groupownerships_var_log"}},
	{"Debian's kernel has AppArmor on without the option that the content wants to see.",
		[]string{"grub2_enable_apparmor"}},
	{"`postgres` keeps its shell: see 5.4.2.7.",
		[]string{"no_shelllogin_for_systemaccounts"}},
	{"`DenyUsers` stands in sshd's file and in its directory, so that neither can be lost; the content accepts one such line.",
		[]string{"sshd_limit_user_access"}},
	{"All methods are strong; the content knows `sntrup761x25519-sha512` only by its older name.",
		[]string{"sshd_use_strong_kex"}},
	{"The numbers are those of the CIS benchmark. The scanner does not know `DisableForwarding`.",
		[]string{"SSH-7408"}},
	{"Accounting is for whoever reads it; pgha's metrics have the load.",
		[]string{"ACCT-9622", "ACCT-9626"}},
	{"Debian 12 hashes passwords with yescrypt, which has no such rounds.",
		[]string{"AUTH-9230"}},
	{"The banner warns in one sentence: put your company's text there.",
		[]string{"BANN-7126", "BANN-7130"}},
	{"Other services have the sandbox of their packages; pgha has [its own](sandbox.md).",
		[]string{"BOOT-5264"}},
	{"More programs, which are the operator's choice. pgha restarts programs after upgrades in order, people log in by key, and AIDE has checksums.",
		[]string{"DEB-0280", "DEB-0810", "DEB-0811", "DEB-0831", "DEB-0880", "HRDN-7230", "PKGS-7370", "PKGS-7394", "TOOL-5002"}},
	{"Separate file systems are laid out when the host is installed.",
		[]string{"FILE-6310"}},
	{"The group `crontab` must read `/etc/cron.allow`.",
		[]string{"FILE-7524"}},
	{"The scanner has a list of its own: `kernel.modules_disabled` would break nftables and mounts, and some values go beyond the benchmark.",
		[]string{"KRNL-6000"}},
	{"Debian's release of Lynis says that it is old.",
		[]string{"LYNIS"}},
	{"A node's name needs no domain: the cluster uses addresses.",
		[]string{"NAME-4028"}},
	{"`/bin/false` stands in the modules' place, as the CIS benchmark asks. The scanner knows `/bin/true` alone.",
		[]string{"NETW-3200"}},
}
