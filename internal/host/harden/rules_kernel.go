package harden

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

const moduleFile = "/etc/modprobe.d/pgha.conf"

// moduleRule returns a rule that blocks kernel modules from the next boot on. The rule is skipped if any of them is in use.
func moduleRule(r Rule, names ...string) Rule {
	r.Reboot = true
	r.SkipReason = func(h *Host) string {
		if reason := SkipInContainer(h); reason != "" {
			return reason
		}
		data, err := h.ReadFile("/proc/modules")
		if err != nil {
			return "this kernel has no modules"
		}
		for line := range strings.Lines(string(data)) {
			// name size uses …
			f := strings.Fields(line)
			if len(f) > 2 && f[2] != "0" &&
				slices.ContainsFunc(names, func(n string) bool { return strings.ReplaceAll(n, "-", "_") == f[0] }) {
				return "module " + f[0] + " is in use"
			}
		}
		return ""
	}
	r.Items = func(context.Context, *Host) ([]Item, error) {
		var lines []string
		for _, name := range names {
			// "install" blocks loading by name, "blacklist" by alias.
			lines = append(lines, "install "+name+" /bin/false", "blacklist "+name)
		}
		return []Item{Block{Path: moduleFile, Lines: lines}}, nil
	}
	return r
}

func moduleRules() []Rule {
	return []Rule{
		// udf and squashfs stay available: Azure provisions a VM from a UDF disk, and snaps are squashfs images.
		moduleRule(Rule{ID: "modules-filesystems", Profile: Server, Title: "Rarely used file systems cannot be loaded",
			Why:  "A crafted image of a rarely used file system is a way into the kernel.",
			Refs: []string{"CIS Debian 12 1.1.0 1.1.1.1-1.1.1.5", "CIS Debian 13 1.0.0 1.1.1.1-1.1.1.5"}},
			"cramfs", "freevxfs", "hfs", "hfsplus", "jffs2"),
		moduleRule(Rule{ID: "modules-usb-storage", Profile: Server, Title: "USB disks cannot be attached",
			Why:  "USB drives can be used to steal data or install malware.",
			Refs: []string{"CIS Debian 12 1.1.0 1.1.1.9", "CIS Debian 13 1.0.0 1.1.1.10", "Lynis USB-1000"},
			Risk: "a USB disk does not show up: modprobe refuses usb-storage"},
			"usb-storage"),
		moduleRule(Rule{ID: "modules-firewire", Profile: Server, Title: "FireWire cannot be loaded",
			Why:  "A FireWire device can read all memory.",
			Refs: []string{"CIS Debian 13 1.0.0 1.1.1.9", "Lynis STRG-1846"}},
			"firewire-core"),
		moduleRule(Rule{ID: "modules-network", Profile: Server, Title: "Unused network protocols cannot be loaded",
			Why:  "Any user can load these modules by opening a socket, and they have had many vulnerabilities.",
			Refs: []string{"CIS Debian 12 1.1.0 3.2.1-3.2.4", "CIS Debian 13 1.0.0 3.2.1-3.2.6", "Lynis NETW-3200"}},
			"dccp", "sctp", "rds", "tipc", "atm", "can"),
		moduleRule(Rule{ID: "modules-overlay", Profile: Strict, Title: "The overlay file system cannot be loaded",
			Why:  "The module is meant for containers and has had many vulnerabilities.",
			Refs: []string{"CIS Debian 12 1.1.0 1.1.1.6", "CIS Debian 13 1.0.0 1.1.1.6"},
			Risk: "docker and podman do not start containers"},
			"overlay"),
	}
}

func coreDumpRules() []Rule {
	return []Rule{
		{ID: "core-limits", Profile: Server, Title: "User processes write no core dumps",
			Why:   "A dump of PostgreSQL holds rows, keys and passwords, and fills the disk.",
			Refs:  []string{"CIS Debian 12 1.1.0 1.5.3", "CIS Debian 13 1.0.0 1.5.11", "Lynis KRNL-5820"},
			Risk:  "a crash leaves no dump for debugging; services have their own limit in their unit",
			Items: fixedItems(Block{Path: "/etc/security/limits.d/pgha.conf", Lines: []string{"* hard core 0", "root hard core 0"}})},
		{ID: "core-apport", Profile: Server, Title: "Ubuntu's Apport collects no core dumps",
			Why:        "Apport ignores the limit on core dumps, and enables dumps of setuid processes at every boot.",
			Refs:       []string{"Lynis KRNL-5820"},
			SkipReason: skipMissingOrUsed("apport", []string{"apport.service"}),
			Items:      fixedItems(Unit{Name: "apport.service", State: Masked})},
		sysctlRule(Rule{ID: "core-suid", Profile: Server, Title: "Setuid processes write no core dumps",
			Why:  "Such a dump contains privileged data.",
			Refs: []string{"CIS Debian 12 1.1.0 1.5.3", "CIS Debian 13 1.0.0 1.5.4", "ANSSI R14"}},
			kernelParam{name: "fs.suid_dumpable", value: "0"}),
		{ID: "core-systemd", Profile: Server, Title: "systemd keeps no core dumps",
			Why:  "Dumps of process memory would accumulate in /var/lib/systemd/coredump.",
			Refs: []string{"CIS Debian 12 1.1.0 1.5.3", "CIS Debian 13 1.0.0 1.5.12", "CIS Debian 13 1.0.0 1.5.13", "Lynis KRNL-5820"},
			Items: func(_ context.Context, h *Host) ([]Item, error) {
				const main = "/etc/systemd/coredump.conf"
				items := []Item{File{Path: main + ".d/pgha.conf",
					Content: "# Written by pgha harden.\n[Coredump]\nStorage=none\nProcessSizeMax=0\n"}}
				if h.Exists(main) { // scanners read only the main file
					items = append(items,
						Setting{Path: main, Section: "Coredump", Name: "Storage", Value: "none", Sep: "="},
						Setting{Path: main, Section: "Coredump", Name: "ProcessSizeMax", Value: "0", Sep: "="})
				}
				return items, nil
			}},
	}
}

// bannerText is the CIS login warning. It reveals nothing about the system.
const bannerText = "Authorized users only. All activity may be monitored and reported.\n"

func bannerRules() []Rule {
	banner := func(id, path, where string, refs ...string) Rule {
		return Rule{ID: id, Profile: Server, Title: "The banner " + where + " warns users and hides the OS version",
			Why:  "The banner must not reveal the OS, and must warn against unauthorized use.",
			Refs: refs, Risk: "the text of " + path + " is replaced",
			Items: fixedItems(File{Path: path, Content: bannerText})}
	}
	return []Rule{
		banner("banner-motd", "/etc/motd", "after login", "CIS Debian 12 1.1.0 1.6.1", "CIS Debian 13 1.0.0 1.6.1"),
		banner("banner-issue", "/etc/issue", "before a login on the console",
			"CIS Debian 12 1.1.0 1.6.2", "CIS Debian 13 1.0.0 1.6.2", "Lynis BANN-7126"),
		banner("banner-issue-net", "/etc/issue.net", "before a login over the network",
			"CIS Debian 12 1.1.0 1.6.3", "CIS Debian 13 1.0.0 1.6.3", "Lynis BANN-7130"),
	}
}

func apparmorRules() []Rule {
	return []Rule{
		{ID: "apparmor", Profile: Server, Title: "AppArmor is installed and on, with the profiles as shipped",
			Why:        "A profile limits a process even if it is compromised.",
			Refs:       []string{"CIS Debian 12 1.1.0 1.3.1.1", "CIS Debian 13 1.0.0 1.3.1.1", "ANSSI R45", "Lynis MACF-6208"},
			SkipReason: SkipInContainer,
			Items: fixedItems(
				Packages{Names: []string{"apparmor", "apparmor-utils"}},
				Unit{Name: "apparmor.service", State: Enabled},
				Probe{Name: "AppArmor in the kernel", Want: "AppArmor is on",
					Check: func(_ context.Context, h *Host) (string, bool, error) {
						data, err := h.ReadFile("/sys/module/apparmor/parameters/enabled")
						if err != nil || strings.TrimSpace(string(data)) != "Y" {
							return "the kernel was booted without AppArmor (see its command line)", false, nil
						}
						return "AppArmor is on", true, nil
					}},
			)},
		sysctlRule(Rule{ID: "apparmor-unconfined", Profile: Server,
			Title: "Unconfined processes cannot switch profiles to evade restrictions",
			Why:   "Otherwise unprivileged processes escape namespace restrictions.",
			Refs:  []string{"CIS Debian 13 1.0.0 1.3.1.4"}},
			kernelParam{name: "kernel.apparmor_restrict_unprivileged_unconfined", value: "1"}),
	}
}

// fstabEntry requires a line in /etc/fstab with at least the given options.
type fstabEntry struct {
	mountPoint  string
	options     []string
	defaultLine string // added if the mount point has no line
}

const fstabPath = "/etc/fstab"

// Key implements Item.
func (f fstabEntry) Key() string { return "path " + fstabPath }

// Wanted implements Item.
func (f fstabEntry) Wanted() string {
	return fmt.Sprintf("%s mounts %s with %s", fstabPath, f.mountPoint, strings.Join(f.options, ","))
}

// Inspect implements Item.
func (f fstabEntry) Inspect(_ context.Context, h *Host) (string, bool, error) {
	return inspectPath(h, fstabPath, func(s pathState) (string, bool) {
		for _, line := range splitLines(s.data) {
			if fields := strings.Fields(line); len(fields) >= 4 && fields[1] == f.mountPoint && !strings.HasPrefix(fields[0], "#") {
				return fstabPath + " has: " + line, withOptions(fields[3], f.options) == fields[3]
			}
		}
		return fmt.Sprintf("%s has no line for %s", fstabPath, f.mountPoint), false
	})
}

func (f fstabEntry) path(h *Host) (string, error) { return h.resolveLinks(fstabPath) }

func (f fstabEntry) service() *Service {
	return &Service{Reload: [][]string{{"systemctl", "daemon-reload"}}}
}

//nolint:unparam // as pathItem has it
func (f fstabEntry) edit(_ *Host, from pathState) (pathState, error) {
	if from.Type == typeAbsent {
		from = pathState{Type: typeFile, Mode: 0o644}
	}
	lines := splitLines(from.data)
	for i, line := range lines {
		fields := strings.Fields(line)
		if len(fields) < 4 || fields[1] != f.mountPoint || strings.HasPrefix(fields[0], "#") {
			continue
		}
		fields[3] = withOptions(fields[3], f.options)
		lines[i] = strings.Join(fields, " ")
		return from.withData([]byte(strings.Join(lines, "\n") + "\n")), nil
	}
	lines = append(lines, f.defaultLine)
	return from.withData([]byte(strings.Join(lines, "\n") + "\n")), nil
}

// withOptions adds mount options that are missing, and takes out their opposites.
func withOptions(have string, want []string) string {
	options := slices.DeleteFunc(strings.Split(have, ","), func(o string) bool { return slices.Contains(want, "no"+o) })
	for _, o := range want {
		if !slices.Contains(options, o) {
			options = append(options, o)
		}
	}
	return strings.Join(options, ",")
}

// remountItems returns the items that add options to a live mount, or nil if point is not mounted.
func remountItems(ctx context.Context, h *Host, point string, options []string) []Item {
	get := []string{"findmnt", "--noheadings", "--output", "VFS-OPTIONS", "--mountpoint", point}
	current, err := h.output(ctx, get)
	if err != nil || current == "" { // findmnt fails if point is not mounted
		return nil
	}
	want := withOptions(current, options)
	return []Item{Command{Name: "mount options of " + point, Want: want, Get: get, ResetOnBoot: true,
		OK: func(found string) bool { return withOptions(found, options) == found },
		// With a source named, mount takes these options and nothing from fstab.
		Set: func(value string) [][]string {
			return [][]string{{"mount", "--options", "remount," + value, "tmpfs", point}}
		}}}
}

func mountRules() []Rule {
	options := []string{"nodev", "nosuid", "noexec"}
	return []Rule{
		{ID: "mount-dev-shm", Profile: Server, Title: "/dev/shm allows no executables or devices",
			Why: "The directory is world-writable, so intruders often place binaries there.",
			Refs: []string{"CIS Debian 12 1.1.0 1.1.2.2.1-1.1.2.2.4",
				"CIS Debian 13 1.0.0 1.1.2.2.1-1.1.2.2.4", "ANSSI R28", "Lynis FILE-6374"},
			Items: func(ctx context.Context, h *Host) ([]Item, error) {
				return append([]Item{fstabEntry{"/dev/shm", options, "tmpfs /dev/shm tmpfs rw,nodev,nosuid,noexec 0 0"}},
					remountItems(ctx, h, "/dev/shm", options)...), nil
			}},
		{ID: "mount-tmp", Profile: Strict, Title: "/tmp is a size-limited tmpfs without executables or devices", Reboot: true,
			Why: "The directory is world-writable, and a tmpfs is cleared at boot.",
			Refs: []string{"CIS Debian 12 1.1.0 1.1.2.1.1-1.1.2.1.4",
				"CIS Debian 13 1.0.0 1.1.2.1.1-1.1.2.1.4", "ANSSI R28", "Lynis FILE-6374"},
			Risk: "/tmp is limited to 20% of RAM, cannot run executables, and its files are lost at reboot; /var/tmp is unchanged",
			Items: func(ctx context.Context, h *Host) ([]Item, error) {
				items := []Item{
					fstabEntry{"/tmp", options, "tmpfs /tmp tmpfs rw,nodev,nosuid,noexec,size=20%,nr_inodes=1m,mode=1777 0 0"},
					// apt runs package scripts from its extraction directory.
					File{Path: "/etc/apt/apt.conf.d/60pgha-tmp",
						Content: "// Written by pgha harden: /tmp does not run programs.\nAPT::ExtractTemplates::TempDir \"/var/tmp\";\n"},
				}
				if kind, _ := h.output(ctx,
					[]string{"findmnt", "--noheadings", "--output", "FSTYPE", "--mountpoint", "/tmp"}); kind == "tmpfs" {
					items = append(items, remountItems(ctx, h, "/tmp", options)...)
				}
				return items, nil
			}},
	}
}
