package harden

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"pgha/internal/base/host"
)

// unneededServices have no use on a database host. Where installed, they are masked; the operator's packages are never removed.
var unneededServices = []struct {
	id, title string
	units     []string
	ref       string
	profile   Profile
}{
	{"avahi", "Avahi", []string{"avahi-daemon.service", "avahi-daemon.socket"}, "2.1.2", Server},
	{"cups", "CUPS", []string{"cups.service", "cups.socket", "cups-browsed.service"}, "2.1.11", Server},
	{"rpcbind", "rpcbind", []string{"rpcbind.service", "rpcbind.socket"}, "2.1.12", Server},
	{"nfs-server", "The NFS server", []string{"nfs-server.service"}, "2.1.9", Server},
	{"nis", "NIS", []string{"ypserv.service", "ypbind.service"}, "2.1.10", Server},
	{"telnet", "The telnet server", []string{"inetd.service", "openbsd-inetd.service", "inetutils-inetd.service"}, "2.2.4", Server},
	{"xinetd", "xinetd", []string{"xinetd.service"}, "2.1.19", Server},
	{"tftp", "The TFTP server", []string{"tftpd-hpa.service"}, "2.1.16", Server},
	{"bluetooth", "Bluetooth", []string{"bluetooth.service"}, "3.1.3", Server},
	{"autofs", "autofs", []string{"autofs.service"}, "2.1.1", Strict},
	{"dhcp-server", "The DHCP server", []string{"isc-dhcp-server.service", "kea-dhcp4-server.service", "kea-dhcp6-server.service"},
		"2.1.3", Strict},
	{"dns-server", "The DNS server", []string{"named.service", "dnsmasq.service"}, "2.1.4-5", Strict},
	{"ftp-server", "The FTP server", []string{"vsftpd.service", "proftpd.service"}, "2.1.6", Strict},
	{"ldap-server", "The LDAP server", []string{"slapd.service"}, "2.1.7", Strict},
	{"mail-server", "The mailbox server", []string{"dovecot.service", "dovecot.socket"}, "2.1.8", Strict},
	{"rsync-server", "The rsync server", []string{"rsync.service"}, "2.1.13", Strict},
	{"samba", "Samba", []string{"smbd.service", "nmbd.service"}, "2.1.14", Strict},
	{"snmp", "The SNMP agent", []string{"snmpd.service"}, "2.1.15", Strict},
	{"squid", "Squid", []string{"squid.service"}, "2.1.17", Strict},
	{"web-server", "The web server", []string{"apache2.service", "nginx.service", "lighttpd.service"}, "2.1.18", Strict},
}

func serviceRules() []Rule {
	var rules []Rule
	for _, s := range unneededServices {
		r := Rule{
			ID: "service-" + s.id, Title: s.title + " is disabled", Profile: s.profile,
			Why:        "fewer services mean a smaller attack surface",
			Refs:       []string{"CIS Debian 12 1.1.0 " + s.ref, "ANSSI R62"},
			SkipReason: skipMissingOrUsed(s.id, s.units),
			Items: func(_ context.Context, h *Host) ([]Item, error) {
				var items []Item
				for _, unit := range s.units {
					if isUnitInstalled(h, unit) {
						items = append(items, Unit{Name: unit, State: Masked})
					}
				}
				return items, nil
			},
		}
		if s.profile == Strict {
			r.Risk = "anything that depends on this service stops working"
		}
		rules = append(rules, r)
	}
	return append(rules, Rule{
		ID: "mail-local", Title: "No mail is accepted from the network", Profile: Server,
		Why:  "a listening mail server can be attacked",
		Refs: []string{"CIS Debian 12 1.1.0 2.1.21", "ANSSI R74", "Lynis MAIL-8818"},
		Risk: "nothing is changed",
		Items: fixedItems(Probe{Name: "mail from the network",
			Want: "ports 25, 465 and 587 listen only on loopback", Check: checkMailListeners}),
	})
}

// isUnitInstalled reports whether the unit file exists. Masking creates a link elsewhere and does not change the result.
func isUnitInstalled(h *Host, unit string) bool {
	for _, dir := range []string{"/usr/lib/systemd/system/", "/lib/systemd/system/"} {
		if h.Exists(dir + unit) {
			return true
		}
	}
	return h.Exists("/etc/init.d/" + strings.TrimSuffix(unit, ".service"))
}

func skipMissingOrUsed(id string, units []string) func(*Host) string {
	return func(h *Host) string {
		for _, unit := range units {
			if isUnitInstalled(h, unit) {
				return serviceUsage(h, id)
			}
		}
		return "not installed"
	}
}

// usageChecks detect that the host depends on a service that the Server profile would mask.
var usageChecks = []struct {
	ids   []string
	files []string // patterns
	match *regexp.Regexp
	note  string // format; %s is the first submatch
}{
	{[]string{"rpcbind"}, []string{"/proc/mounts"}, regexp.MustCompile(`(?m)^\S+ (\S+) nfs `), "%s is mounted over NFS, which needs it"},
	{[]string{"rpcbind", "nfs-server"}, []string{"/var/lib/nfs/etab"}, regexp.MustCompile(`(?m)^(/\S*)`),
		"%s is exported over NFS, which needs it"},
	{[]string{"rpcbind", "nis"}, []string{"/etc/nsswitch.conf"}, regexp.MustCompile(`(?m)^(passwd):[^#\n]*\bnis\b`),
		"%s in nsswitch.conf names NIS: users could not log in without it"},
	{[]string{"telnet"}, []string{"/etc/inetd.conf", "/etc/inetd.d/*"},
		regexp.MustCompile(`(?m)^\s*([^#\s]\S*)[ \t]+(?:stream|dgram|seqpacket|raw|rdm)\s`), otherServiceNote},
	{[]string{"xinetd"}, []string{"/etc/xinetd.conf", "/etc/xinetd.d/*"},
		regexp.MustCompile(`(?m)^\s*service\s+(\S+)\s*\{[^}]*\}`), otherServiceNote},
}

const otherServiceNote = "the service also starts %s and is kept: remove telnet from its configuration manually"

var xinetdDisabled = regexp.MustCompile(`(?m)^\s*disable\s*=\s*yes`)

// serviceUsage describes how the host uses a service, or returns "" if it does not.
func serviceUsage(h *Host, id string) string {
	for _, use := range usageChecks {
		if !slices.Contains(use.ids, id) {
			continue
		}
		for _, pattern := range use.files {
			paths, _ := h.glob(pattern) // the pattern is valid
			for _, path := range paths {
				data, _ := h.ReadFile(path) // a directory reads as empty
				for _, m := range use.match.FindAllStringSubmatch(string(data), -1) {
					if m[1] != "telnet" && !xinetdDisabled.MatchString(m[0]) {
						return fmt.Sprintf(use.note, m[1])
					}
				}
			}
		}
	}
	return ""
}

// checkMailListeners checks for SMTP listeners on non-loopback addresses.
func checkMailListeners(_ context.Context, h *Host) (string, bool, error) {
	var found []string
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		data, err := h.ReadFile(table)
		if err != nil {
			continue // no IPv6
		}
		for _, s := range host.ParseSockets(data) {
			if port := s.Local.Port(); s.State == host.SocketListening && !s.Local.Addr().IsLoopback() &&
				(port == 25 || port == 465 || port == 587) {
				found = append(found, fmt.Sprintf("port %d", port))
			}
		}
	}
	return formatFindings("mail from the network", found), len(found) == 0, nil
}
