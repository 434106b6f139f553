package harden

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// sysctlFile sorts last, so that its values win at boot.
const sysctlFile = "/etc/sysctl.d/zz-pgha.conf"

// ufwSysctlFile is loaded whenever ufw starts, and overrides sysctlFile.
const ufwSysctlFile = "/etc/ufw/sysctl.conf"

// kernelParam is a kernel parameter and its desired value.
type kernelParam struct {
	name, value string
	ok          func(string) bool // accepts and keeps other values
}

// sysctlItems returns the items that set parameters at runtime and at boot, and comment them out in other files. Parameters that
// this kernel lacks are skipped.
func sysctlItems(h *Host, parameters ...kernelParam) ([]Item, error) {
	var items []Item
	for _, p := range parameters {
		current, err := h.readSysctl(p.name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		value := p.value
		if p.ok != nil && p.ok(current) {
			value = current
		}
		match := regexp.MustCompile(`^\s*-?` + strings.ReplaceAll(regexp.QuoteMeta(p.name), `\.`, `[./]`) + `\s*=`)
		files, err := filepath.Glob(h.Path("/etc/sysctl.d/*.conf"))
		if err != nil {
			return nil, fmt.Errorf("list sysctl.d: %w", err)
		}
		if !h.hasMatchingLine(ufwSysctlFile, regexp.MustCompile(match.String()+`\s*`+regexp.QuoteMeta(value)+`\s*$`)) {
			files = append(files, h.Path(ufwSysctlFile))
		}
		for _, path := range append(files, h.Path("/etc/sysctl.conf")) {
			path = "/" + strings.TrimPrefix(strings.TrimPrefix(path, h.Root), "/")
			if path != sysctlFile && h.hasMatchingLine(path, match) {
				items = append(items, CommentOut{Path: path, Match: match})
			}
		}
		lines := []string{p.name + " = " + value}
		if isPerInterface(p.name) { // at boot, interfaces may precede the default
			lines = append(lines, strings.Replace(p.name, ".all.", ".*.", 1)+" = "+value)
		}
		items = append(items, Block{Path: sysctlFile, Lines: lines}, Sysctl{Name: p.name, Value: value})
		for _, name := range h.interfaceSysctls(p.name) {
			items = append(items, Sysctl{Name: name, Value: value})
		}
	}
	return items, nil
}

// hasMatchingLine reports whether a line of the file matches, even if pgha has commented it out: a rule's items must not change
// once it is applied.
func (h *Host) hasMatchingLine(path string, match *regexp.Regexp) bool {
	data, err := h.ReadFile(path)
	if err != nil {
		return false
	}
	return slices.ContainsFunc(splitLines(data), func(line string) bool {
		return match.MatchString(strings.TrimPrefix(line, commentPrefix))
	})
}

// virtualInterfacePrefixes identify transient interfaces that other software manages.
var virtualInterfacePrefixes = []string{"lo", "veth", "docker", "br-", "virbr", "cni", "cali",
	"flannel", "vnet", "tap", "tun", "wg", "lxc", "lxd", "podman"}

// isPerInterface reports whether name is an "all" parameter that does not override the value each interface inherited from
// "default" when it came up.
func isPerInterface(name string) bool {
	return strings.Contains(name, ".conf.all.") && !strings.HasSuffix(name, "forwarding") &&
		!strings.HasSuffix(name, "log_martians") && !strings.HasSuffix(name, "rp_filter")
}

// interfaceSysctls expands a per-interface parameter to the existing interfaces, in slash form.
func (h *Host) interfaceSysctls(name string) []string {
	if !isPerInterface(name) {
		return nil
	}
	family, last, _ := strings.Cut(strings.ReplaceAll(name, ".", "/"), "/all/")
	entries, err := os.ReadDir(h.Path("/proc/sys/" + family))
	if err != nil {
		return nil
	}
	var names []string
	for _, e := range entries {
		hasPrefix := func(prefix string) bool { return strings.HasPrefix(e.Name(), prefix) }
		if e.Name() != "all" && e.Name() != "default" && !slices.ContainsFunc(virtualInterfacePrefixes, hasPrefix) {
			names = append(names, family+"/"+e.Name()+"/"+last)
		}
	}
	return names
}

// sysctlRule returns a rule that sets kernel parameters. In a container, only writable network parameters apply.
func sysctlRule(r Rule, parameters ...kernelParam) Rule {
	extraSkip := r.SkipReason
	r.SkipReason = func(h *Host) string {
		var present []string
		for _, p := range parameters {
			if h.Exists(sysctlPath(p.name)) {
				present = append(present, p.name)
			}
		}
		switch {
		case len(present) == 0:
			return "this kernel has no " + parameters[0].name
		case h.IsContainer() && (!strings.HasPrefix(present[0], "net.") || unix.Access(h.Path(sysctlPath(present[0])), unix.W_OK) != nil):
			return "in a container: controlled by the host"
		case extraSkip != nil:
			return extraSkip(h)
		}
		return ""
	}
	r.Items = func(_ context.Context, h *Host) ([]Item, error) { return sysctlItems(h, parameters...) }
	return r
}

// netConfParams returns a parameter for both existing and future interfaces.
func netConfParams(name, value string, families ...string) []kernelParam {
	var all []kernelParam
	for _, family := range families {
		for _, iface := range []string{"all", "default"} {
			all = append(all, kernelParam{name: "net." + family + ".conf." + iface + "." + name, value: value})
		}
	}
	return all
}

// atLeast accepts integers of n or more.
func atLeast(n int) func(string) bool { return between(n, math.MaxInt) }

func sysctlRules() []Rule {
	return slices.Concat(networkRules(), kernelRules())
}

func networkRules() []Rule {
	return []Rule{
		sysctlRule(Rule{ID: "sysctl-no-forwarding", Profile: Server, Title: "Packets are not forwarded",
			Why: "A database host that routes is a way around the firewall between two networks.",
			Refs: []string{"CIS Debian 12 1.1.0 3.3.1", "CIS Debian 13 1.0.0 3.3.1.1",
				"CIS Debian 13 1.0.0 3.3.2.1", "Lynis KRNL-6000"},
			SkipReason: skipIfRouting},
			kernelParam{name: "net.ipv4.ip_forward", value: "0"}, kernelParam{name: "net.ipv4.conf.all.forwarding", value: "0"},
			kernelParam{name: "net.ipv4.conf.default.forwarding", value: "0"},
			kernelParam{name: "net.ipv6.conf.all.forwarding", value: "0"},
			kernelParam{name: "net.ipv6.conf.default.forwarding", value: "0"}),
		sysctlRule(Rule{ID: "sysctl-no-send-redirects", Profile: Server, Title: "ICMP redirects are not sent",
			Why:  "Only a router has redirects to send; from another host they are an attack.",
			Refs: []string{"CIS Debian 12 1.1.0 3.3.2", "CIS Debian 13 1.0.0 3.3.1.4", "ANSSI R12"}},
			netConfParams("send_redirects", "0", "ipv4")...),
		sysctlRule(Rule{ID: "sysctl-icmp-ignore-bogus", Profile: Server, Title: "Bogus ICMP errors are not logged",
			Why:  "Broken routers fill the log with them.",
			Refs: []string{"CIS Debian 12 1.1.0 3.3.3", "CIS Debian 13 1.0.0 3.3.1.6", "ANSSI R12"}},
			kernelParam{name: "net.ipv4.icmp_ignore_bogus_error_responses", value: "1"}),
		sysctlRule(Rule{ID: "sysctl-icmp-ignore-broadcasts", Profile: Server,
			Title: "Echo requests to broadcast addresses are not answered",
			Why:   "Answers to a forged broadcast multiply an attack on its victim.",
			Refs:  []string{"CIS Debian 12 1.1.0 3.3.4", "CIS Debian 13 1.0.0 3.3.1.7"}},
			kernelParam{name: "net.ipv4.icmp_echo_ignore_broadcasts", value: "1"}),
		sysctlRule(Rule{ID: "sysctl-no-accept-redirects", Profile: Server, Title: "ICMP redirects are not followed",
			Why:  "A forged redirect routes the cluster's traffic through an attacker's host.",
			Refs: []string{"CIS Debian 12 1.1.0 3.3.5", "CIS Debian 13 1.0.0 3.3.1.8", "CIS Debian 13 1.0.0 3.3.2.3", "ANSSI R12"}},
			netConfParams("accept_redirects", "0", "ipv4", "ipv6")...),
		sysctlRule(Rule{ID: "sysctl-no-secure-redirects", Profile: Server, Title: "ICMP redirects of gateways are not followed either",
			Why:  "The gateway's address can be forged as well as any other.",
			Refs: []string{"CIS Debian 12 1.1.0 3.3.6", "CIS Debian 13 1.0.0 3.3.1.10", "ANSSI R12"}},
			netConfParams("secure_redirects", "0", "ipv4")...),
		sysctlRule(Rule{ID: "sysctl-rp-filter", Profile: Server, Title: "Reverse path filtering is enabled",
			Why: "Packets with an unroutable source address are dropped. The loose mode is used: " +
				"the strict mode that CIS requires drops valid packets on hosts with several interfaces or virtual IPs.",
			Refs: []string{"CIS Debian 12 1.1.0 3.3.7", "CIS Debian 13 1.0.0 3.3.1.12", "ANSSI R12"}},
			rpFilterParam("all"), rpFilterParam("default")),
		sysctlRule(Rule{ID: "sysctl-no-source-route", Profile: Server, Title: "Source-routed packets are dropped",
			Why:  "A sender could route packets around a firewall.",
			Refs: []string{"CIS Debian 12 1.1.0 3.3.8", "CIS Debian 13 1.0.0 3.3.1.14", "CIS Debian 13 1.0.0 3.3.2.5", "ANSSI R12"}},
			netConfParams("accept_source_route", "0", "ipv4", "ipv6")...),
		sysctlRule(Rule{ID: "sysctl-log-martians", Profile: Server, Title: "Packets with impossible addresses are logged",
			Why:  "Such packets indicate spoofing or a misconfigured network.",
			Refs: []string{"CIS Debian 12 1.1.0 3.3.9", "CIS Debian 13 1.0.0 3.3.1.16"},
			Risk: "lines \"martian source\" in the kernel's log, rate-limited by the kernel"},
			netConfParams("log_martians", "1", "ipv4")...),
		sysctlRule(Rule{ID: "sysctl-syncookies", Profile: Server, Title: "SYN cookies are enabled",
			Why:  "Connections are still accepted when the backlog is full.",
			Refs: []string{"CIS Debian 12 1.1.0 3.3.10", "CIS Debian 13 1.0.0 3.3.1.18", "ANSSI R12"}},
			kernelParam{name: "net.ipv4.tcp_syncookies", value: "1", ok: func(s string) bool { return s == "2" }}),
		sysctlRule(Rule{ID: "sysctl-no-router-advertisements", Profile: Server, Title: "IPv6 router advertisements are ignored",
			Why:        "Any host on the link could advertise itself as the router.",
			Refs:       []string{"CIS Debian 12 1.1.0 3.3.11", "CIS Debian 13 1.0.0 3.3.2.7", "ANSSI R13"},
			SkipReason: skipIfAutoconfigured},
			netConfParams("accept_ra", "0", "ipv6")...),
		sysctlRule(Rule{ID: "sysctl-rfc1337", Profile: Server, Title: "A reset does not end TIME-WAIT early",
			Why:  "A late packet of an old connection cannot get into a new one.",
			Refs: []string{"ANSSI R12", "RFC 1337"}},
			kernelParam{name: "net.ipv4.tcp_rfc1337", value: "1"}),
		sysctlRule(Rule{ID: "sysctl-bpf-jit", Profile: Strict, Title: "BPF JIT hardening is enabled for all users",
			Why:  "Constants in a program cannot be used to place code in the kernel.",
			Refs: []string{"ANSSI R9", "Lynis KRNL-6000"}, Risk: "tools that trace with BPF run slower"},
			kernelParam{name: "net.core.bpf_jit_harden", value: "2"}),
	}
}

// rpFilterParam sets loose reverse path filtering, unless strict mode is set.
func rpFilterParam(iface string) kernelParam {
	return kernelParam{name: "net.ipv4.conf." + iface + ".rp_filter", value: "2", ok: func(s string) bool { return s == "1" }}
}

// routingSoftware maps telltale paths to software that needs IP forwarding.
var routingSoftware = map[string]string{
	"/usr/bin/dockerd": "docker", "/usr/sbin/dockerd": "docker", "/proc/sys/net/ipv4/conf/docker0": "docker", "/usr/bin/podman": "podman",
	"/usr/sbin/libvirtd": "libvirt", "/proc/sys/net/ipv4/conf/virbr0": "libvirt",
	"/usr/bin/kubelet": "kubernetes", "/usr/local/bin/k3s": "k3s",
	"/usr/bin/lxd": "lxd", "/usr/sbin/openvpn": "openvpn", "/etc/wireguard/wg0.conf": "wireguard",
	"/proc/sys/net/ipv4/conf/wg0": "wireguard", "/snap/bin/lxd": "lxd",
}

func skipIfRouting(h *Host) string {
	for path, name := range routingSoftware {
		if h.Exists(path) {
			return name + " is installed and needs packet forwarding"
		}
	}
	return ""
}

// rtfAddrconf flags routes learned from a router advertisement.
const rtfAddrconf = 0x00040000

func skipIfAutoconfigured(h *Host) string {
	data, err := h.ReadFile("/proc/net/ipv6_route")
	if err != nil {
		return "no IPv6"
	}
	for line := range strings.Lines(string(data)) {
		f := strings.Fields(line)
		if len(f) < 10 || f[9] == "lo" {
			continue
		}
		if flags, err := strconv.ParseUint(f[8], 16, 32); err == nil && flags&rtfAddrconf != 0 {
			return "IPv6 of " + f[9] + " comes from router advertisements"
		}
	}
	return ""
}

func kernelRules() []Rule {
	return []Rule{
		sysctlRule(Rule{ID: "sysctl-aslr", Profile: Server, Title: "Address space layout randomization (ASLR) is enabled",
			Why:  "An attacker cannot predict the addresses of code and data.",
			Refs: []string{"CIS Debian 12 1.1.0 1.5.1", "CIS Debian 13 1.0.0 1.5.9", "ANSSI R9"}},
			kernelParam{name: "kernel.randomize_va_space", value: "2"}),
		sysctlRule(Rule{ID: "sysctl-ptrace", Profile: Server, Title: "A process may trace its own children only",
			Why:  "A compromised process cannot read keys and passwords from the user's other processes.",
			Refs: []string{"CIS Debian 12 1.1.0 1.5.2", "CIS Debian 13 1.0.0 1.5.3", "ANSSI R11"},
			Risk: "gdb and strace attach to a running process as root only"},
			kernelParam{name: "kernel.yama.ptrace_scope", value: "1", ok: atLeast(1)}),
		sysctlRule(Rule{ID: "sysctl-links", Profile: Server,
			Title: "Links, FIFOs and files in shared directories are followed for their owner only",
			Why:   "A link planted in /tmp cannot lead a privileged program elsewhere.",
			Refs:  []string{"CIS Debian 13 1.0.0 1.5.1", "CIS Debian 13 1.0.0 1.5.2", "ANSSI R14"}},
			kernelParam{name: "fs.protected_hardlinks", value: "1"}, kernelParam{name: "fs.protected_symlinks", value: "1"},
			kernelParam{name: "fs.protected_fifos", value: "1", ok: atLeast(1)},
			kernelParam{name: "fs.protected_regular", value: "2", ok: atLeast(1)}),
		sysctlRule(Rule{ID: "sysctl-dmesg", Profile: Server, Title: "Only root reads the kernel's log",
			Why:  "The log contains addresses that help an attacker.",
			Refs: []string{"CIS Debian 13 1.0.0 1.5.5", "ANSSI R9"}, Risk: "dmesg requires sudo"},
			kernelParam{name: "kernel.dmesg_restrict", value: "1"}),
		sysctlRule(Rule{ID: "sysctl-kptr", Profile: Server, Title: "Only root sees addresses in the kernel",
			Why:  "Kernel addresses make exploits easier.",
			Refs: []string{"CIS Debian 13 1.0.0 1.5.8", "ANSSI R9"}},
			kernelParam{name: "kernel.kptr_restrict", value: "1", ok: atLeast(1)}),
		sysctlRule(Rule{ID: "sysctl-perf", Profile: Server, Title: "Only root can profile the kernel with perf",
			Why:  "The interface has had many vulnerabilities.",
			Refs: []string{"ANSSI R9"}},
			kernelParam{name: "kernel.perf_event_paranoid", value: "3", ok: atLeast(2)}),
		sysctlRule(Rule{ID: "sysctl-bpf", Profile: Server, Title: "Only root loads BPF programs",
			Why:  "The BPF verifier has had many vulnerabilities.",
			Refs: []string{"ANSSI R9"}},
			// The value 1 cannot be reverted without a reboot.
			kernelParam{name: "kernel.unprivileged_bpf_disabled", value: "2", ok: atLeast(1)}),
		sysctlRule(Rule{ID: "sysctl-sysrq", Profile: Strict, Title: "The magic SysRq key is disabled",
			Why:  "Console users cannot sync, kill or reboot without logging in.",
			Refs: []string{"ANSSI R9", "Lynis KRNL-6000"}, Risk: "a host that hangs can only be reset by its hypervisor"},
			kernelParam{name: "kernel.sysrq", value: "0"}),
		sysctlRule(Rule{ID: "sysctl-fifos", Profile: Strict, Title: "FIFOs in group-writable shared directories are protected too",
			Why:  "A privileged process cannot be tricked into writing to a planted FIFO.",
			Refs: []string{"ANSSI R14", "Lynis KRNL-6000"}},
			kernelParam{name: "fs.protected_fifos", value: "2"}),
	}
}
