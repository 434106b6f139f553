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
	{"pgha manages the firewall. The scanner recognizes only ufw, iptables and nftables.service.",
		[]string{"firewall_single_service_active", "package_ufw_installed", "service_nftables_enabled"}},
	{"Logs are stored in the persistent journal. The scanner requires both rsyslog and the journal.",
		[]string{"journald_forward_to_syslog", "package_rsyslog_installed", "rsyslog_filecreatemode", "service_rsyslog_enabled"}},
	{"pgha cannot choose a log server for you: see 6.1.2.1.",
		[]string{"package_systemd-journal-remote_installed", "systemd_journal_upload_server_tls",
			"systemd_journal_upload_url", "LOGG-2154"}},
	{"The installed time daemon is kept, in this case systemd-timesyncd.",
		[]string{"package_chrony_installed"}},
	{"Strict reverse path filtering would drop packets: see 3.3.7.",
		[]string{"sysctl_net_ipv4_conf_all_rp_filter", "sysctl_net_ipv4_conf_default_rp_filter"}},
	{"Router advertisements stay on where the host needs them: see 3.3.11.",
		[]string{"sysctl_net_ipv6_conf_all_accept_ra", "sysctl_net_ipv6_conf_default_accept_ra"}},
	{"`pgha harden check` only reports home directories, because a user could redirect root's chmod with a symlink.",
		[]string{"file_permission_user_init_files", "file_permissions_home_directories", "HOME-9304"}},
	{"This finding remains until AIDE has built its first database. If a shutdown interrupts that, `pgha harden apply` restarts it.",
		[]string{"FINT-4316"}},
	{"The scanner does not recognize Debian 12's names for AIDE's database, checksums and timer (`dailyaidecheck.timer`).",
		[]string{"aide_build_database", "aide_periodic_checking_systemd_timer", "FINT-4402"}},
	{"`crontab` reads `/etc/cron.allow` through its group. With the group `root`, only root could use cron.",
		[]string{"file_groupowner_cron_allow"}},
	{"`at` is not installed.",
		[]string{"file_at_allow_exists"}},
	{"Only root and the programs that write these logs can read them. The group `adm` would see SQL statements that contain data.",
		[]string{"file_groupownerships_var_log"}},
	{"Debian's kernel enables AppArmor without the boot option that the scanner expects.",
		[]string{"grub2_enable_apparmor"}},
	{"`postgres` keeps its shell: see 5.4.2.7.",
		[]string{"no_shelllogin_for_systemaccounts"}},
	{"`DenyUsers` is set in both `sshd_config` and its drop-in directory, in case one is replaced. The scanner accepts only one line.",
		[]string{"sshd_limit_user_access"}},
	{"All enabled key exchange algorithms are strong. The scanner recognizes `sntrup761x25519-sha512` only by its older name.",
		[]string{"sshd_use_strong_kex"}},
	{"The values follow the CIS benchmark. The scanner does not recognize `DisableForwarding`.",
		[]string{"SSH-7408"}},
	{"Enable process and system accounting if you need them. pgha's metrics report the load.",
		[]string{"ACCT-9622", "ACCT-9626"}},
	{"Debian 12 hashes passwords with yescrypt, which does not use these settings for hashing rounds.",
		[]string{"AUTH-9230"}},
	{"The login banner is a one-sentence warning. Replace it with your company's text.",
		[]string{"BANN-7126", "BANN-7130"}},
	{"Other services keep the sandbox settings of their packages. pgha has [its own](sandbox.md).",
		[]string{"BOOT-5264"}},
	{"These tools are optional. pgha does rolling restarts after upgrades, users log in with keys, and AIDE verifies checksums.",
		[]string{"DEB-0280", "DEB-0810", "DEB-0811", "DEB-0831", "DEB-0880", "HRDN-7230", "PKGS-7370", "PKGS-7394", "TOOL-5002"}},
	{"Separate file systems must be created when the host is installed.",
		[]string{"FILE-6310"}},
	{"The group `crontab` must read `/etc/cron.allow`.",
		[]string{"FILE-7524"}},
	{"Lynis has its own sysctl list. `kernel.modules_disabled` would break nftables and mounts, and some values go beyond the benchmark.",
		[]string{"KRNL-6000"}},
	{"Debian's version of Lynis reports itself as outdated.",
		[]string{"LYNIS"}},
	{"Nodes need no DNS domain, because the cluster uses IP addresses.",
		[]string{"NAME-4028"}},
	{"The modules are disabled with `/bin/false`, as the CIS benchmark requires. The scanner recognizes only `/bin/true`.",
		[]string{"NETW-3200"}},
}
