package harden

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var skipWithoutSshd = skipWithout(sshdBinary, "sshd is not installed")

// matchBlock matches the start of a conditional section in sshd_config.
var matchBlock = regexp.MustCompile(`(?i)^\s*Match\s`)

// directive is a setting of sshd and the value that it should have.
type directive struct {
	name, value string
	// choose, if not nil, derives the desired value from the effective value.
	choose func(current string) (string, error)
}

// keepIfAcceptable returns a directive that sets value unless the effective value is acceptable.
func keepIfAcceptable(name, value string, accepts func(string) bool) directive {
	return directive{name: name, value: value, choose: func(current string) (string, error) {
		if accepts(current) {
			return current, nil
		}
		return value, nil
	}}
}

// sshdItems returns three items per directive: a probe of the effective value; a line in a drop-in, which survives replacement of
// the main file; and a line in the main file, the only file that scanners read.
func sshdItems(ctx context.Context, h *Host, directives ...directive) ([]Item, error) {
	var items []Item
	for _, d := range directives {
		current, err := h.sshdSetting(ctx, d.name)
		if err != nil {
			return nil, err
		}
		value := d.value
		if d.choose != nil {
			if value, err = d.choose(current); err != nil {
				return nil, err
			}
		}
		line := d.name + " " + value
		items = append(items,
			Probe{Name: "sshd's " + d.name, Want: "sshd has " + line, Check: func(ctx context.Context, h *Host) (string, bool, error) {
				current, err := h.sshdSetting(ctx, d.name)
				return "sshd has " + d.name + " " + current, strings.EqualFold(current, value) ||
					strings.EqualFold(current, sshdValueAliases[value]), err
			}},
			Block{Path: sshdDropIn, Lines: []string{line}, Mode: 0o600, Service: sshdService(h)},
			Block{Path: sshdConfig, Lines: []string{line}, Top: true, Mode: 0o600, Service: sshdService(h),
				Replaces: regexp.MustCompile(`(?i)^\s*` + d.name + `[\s=]`), Until: matchBlock})
	}
	return items, nil
}

// sshdValueAliases maps values to their spelling in sshd -T.
var sshdValueAliases = map[string]string{"prohibit-password": "without-password"}

func sshdRule(r Rule, directives ...directive) Rule {
	if r.SkipReason == nil {
		r.SkipReason = skipWithoutSshd
	}
	r.Items = func(ctx context.Context, h *Host) ([]Item, error) { return sshdItems(ctx, h, directives...) }
	return r
}

// restrictList returns a directive that filters the effective list, preserving its order. It therefore never names an algorithm
// unknown to this version of sshd.
func restrictList(name string, allowed ...string) directive {
	return directive{name: name, choose: func(current string) (string, error) {
		kept := slices.DeleteFunc(strings.Split(current, ","), func(v string) bool { return !slices.Contains(allowed, v) })
		if len(kept) == 0 {
			return "", fmt.Errorf("sshd has %s %s, none of which is strong: choose others by hand", name, current)
		}
		return strings.Join(kept, ","), nil
	}}
}

func isMaxStartupsCompliant(current string) bool {
	parts := strings.Split(current, ":")
	if len(parts) != 3 {
		return false
	}
	return between(1, 10)(parts[0]) && between(1, 30)(parts[1]) && between(1, 60)(parts[2])
}

// cisRefs returns references to both editions of the CIS benchmark.
func cisRefs(debian12, debian13 string, more ...string) []string {
	return append([]string{"CIS Debian 12 1.1.0 " + debian12, "CIS Debian 13 1.0.0 " + debian13}, more...)
}

func sshdRules() []Rule {
	return slices.Concat(sshdFileRules(), sshdCryptoRules(), sshdLimitRules(), sshdAccessRules())
}

func sshdFileRules() []Rule {
	return []Rule{
		{ID: "sshd-config-mode", Profile: Server, Title: "Only root reads the configuration of sshd", SkipReason: skipWithoutSshd,
			Why: "The configuration reveals which users can log in, and how.", Refs: cisRefs("5.1.1", "5.1.1", "Lynis FILE-7524"),
			Items: func(_ context.Context, h *Host) ([]Item, error) {
				items := []Item{Mode{Path: sshdConfig, Max: 0o600, Owner: "root", Group: "root"}}
				files, err := filepath.Glob(h.Path("/etc/ssh/sshd_config.d/*.conf"))
				if err != nil {
					return nil, fmt.Errorf("list drop-ins of sshd: %w", err)
				}
				for _, path := range files {
					if path != h.Path(sshdDropIn) {
						items = append(items,
							Mode{Path: "/etc/ssh/sshd_config.d/" + filepath.Base(path), Max: 0o600, Owner: "root", Group: "root"})
					}
				}
				return items, nil
			}},
		{ID: "sshd-key-modes", Profile: Server, Title: "Only root reads the host's keys", SkipReason: skipWithoutSshd,
			Why:  "An attacker with these keys can impersonate the host.",
			Refs: slices.Concat(cisRefs("5.1.2", "5.1.2"), cisRefs("5.1.3", "5.1.3")),
			Items: func(_ context.Context, h *Host) ([]Item, error) {
				files, err := filepath.Glob(h.Path("/etc/ssh/ssh_host_*_key*"))
				if err != nil {
					return nil, fmt.Errorf("list keys of sshd: %w", err)
				}
				var items []Item
				for _, path := range files {
					// Perm does not copy the key
					m := Perm{Path: "/etc/ssh/" + filepath.Base(path), Max: 0o600, Owner: "root", Group: "root"}
					if strings.HasSuffix(path, ".pub") {
						m.Max = 0o644
					}
					items = append(items, m)
				}
				return items, nil
			}},
	}
}

func sshdCryptoRules() []Rule {
	return []Rule{
		sshdRule(Rule{ID: "sshd-ciphers", Profile: Server, Title: "sshd encrypts with strong ciphers only",
			Why: "A client can be downgraded to a weak cipher.", Refs: cisRefs("5.1.6", "5.1.6"),
			Risk: "clients older than ten years do not connect"},
			restrictList("Ciphers", "chacha20-poly1305@openssh.com", "aes256-gcm@openssh.com",
				"aes128-gcm@openssh.com", "aes256-ctr", "aes192-ctr", "aes128-ctr")),
		sshdRule(Rule{ID: "sshd-kex", Profile: Server, Title: "sshd uses strong key exchange methods only",
			Why: "A weak method lets recorded traffic be decrypted later.", Refs: cisRefs("5.1.12", "5.1.12"),
			Risk: "clients older than ten years do not connect"},
			restrictList("KexAlgorithms", "mlkem768x25519-sha256", "sntrup761x25519-sha512",
				"sntrup761x25519-sha512@openssh.com", "curve25519-sha256", "curve25519-sha256@libssh.org",
				"ecdh-sha2-nistp256", "ecdh-sha2-nistp384", "ecdh-sha2-nistp521", "diffie-hellman-group-exchange-sha256",
				"diffie-hellman-group16-sha512", "diffie-hellman-group18-sha512", "diffie-hellman-group14-sha256")),
		sshdRule(Rule{ID: "sshd-macs", Profile: Server, Title: "sshd authenticates packets with strong MACs only",
			Why: "SHA-1 and 64-bit tags are within reach of an attack.", Refs: cisRefs("5.1.15", "5.1.16"),
			Risk: "clients older than ten years do not connect"},
			restrictList("MACs", "hmac-sha2-512-etm@openssh.com", "hmac-sha2-256-etm@openssh.com", "hmac-sha2-512", "hmac-sha2-256")),
	}
}

func sshdLimitRules() []Rule {
	return []Rule{
		sshdRule(Rule{ID: "sshd-max-auth-tries", Profile: Server, Title: "A connection gets four authentication attempts",
			Why: "Guessing takes longer, and is logged sooner.", Refs: cisRefs("5.1.16", "5.1.17", "Lynis SSH-7408"),
			Risk: "an agent that offers many keys is refused before it offers the right one: ssh -o IdentitiesOnly=yes -i KEY"},
			keepIfAcceptable("MaxAuthTries", "4", between(1, 4))),
		sshdRule(Rule{ID: "sshd-max-sessions", Profile: Server, Title: "A connection carries ten sessions at most",
			Why: "One connection cannot exhaust the host's resources.", Refs: cisRefs("5.1.17", "5.1.18")},
			keepIfAcceptable("MaxSessions", "10", between(1, 10))),
		sshdRule(Rule{ID: "sshd-max-startups", Profile: Server, Title: "Unauthenticated connections are limited",
			Why: "Attackers cannot lock the operator out by holding all connections.", Refs: cisRefs("5.1.18", "5.1.19")},
			keepIfAcceptable("MaxStartups", "10:30:60", isMaxStartupsCompliant)),
		sshdRule(Rule{ID: "sshd-login-grace", Profile: Server, Title: "Authentication times out after a minute",
			Why: "Connections that never log in do not pile up.", Refs: cisRefs("5.1.13", "5.1.14")},
			keepIfAcceptable("LoginGraceTime", "60", between(1, 60))),
		sshdRule(Rule{ID: "sshd-client-alive", Profile: Server, Title: "A client that does not answer is disconnected",
			Why:  "A session that was left behind by a broken network does not stay open.",
			Refs: cisRefs("5.1.7", "5.1.7", "Lynis SSH-7408"),
			Risk: "a session that lost its network is closed after 15 minutes"},
			keepIfAcceptable("ClientAliveInterval", "300", between(1, 300)), keepIfAcceptable("ClientAliveCountMax", "3", between(1, 3))),
		sshdRule(Rule{ID: "sshd-log-level", Profile: Server, Title: "sshd logs every login",
			Why: "Logins cannot be traced without a log.", Refs: cisRefs("5.1.14", "5.1.15")},
			keepIfAcceptable("LogLevel", "INFO", func(s string) bool { return s == "INFO" || s == "VERBOSE" })),
		sshdRule(Rule{ID: "sshd-banner", Profile: Server, Title: "sshd warns before the login",
			Why: "Users are warned against unauthorized access.", Refs: cisRefs("5.1.5", "5.1.5")},
			directive{name: "Banner", value: "/etc/issue.net"}),
	}
}

func sshdAccessRules() []Rule {
	return []Rule{
		sshdRule(Rule{ID: "sshd-no-empty-passwords", Profile: Server, Title: "An account without a password cannot log in",
			Why: "The account name alone would give access.", Refs: cisRefs("5.1.19", "5.1.20")},
			directive{name: "PermitEmptyPasswords", value: "no"}),
		sshdRule(Rule{ID: "sshd-no-user-environment", Profile: Server, Title: "Users cannot set their login environment",
			Why: "LD_PRELOAD gets around limits on what an account may run.", Refs: cisRefs("5.1.21", "5.1.22")},
			directive{name: "PermitUserEnvironment", value: "no"}),
		sshdRule(Rule{ID: "sshd-no-rhosts", Profile: Server, Title: ".rhosts files are ignored",
			Why: "These files trust a whole host by its name.", Refs: cisRefs("5.1.11", "5.1.11")},
			directive{name: "IgnoreRhosts", value: "yes"}),
		sshdRule(Rule{ID: "sshd-no-host-based", Profile: Server, Title: "Host-based authentication is disabled",
			Why: "One compromised host would give access to the others.", Refs: cisRefs("5.1.10", "5.1.10")},
			directive{name: "HostbasedAuthentication", value: "no"}),
		sshdRule(Rule{ID: "sshd-pam", Profile: Server, Title: "Logins go through PAM",
			Why: "PAM enforces limits, lockouts and account expiry.", Refs: cisRefs("5.1.22", "5.1.23")},
			directive{name: "UsePAM", value: "yes"}),
		sshdRule(Rule{ID: "sshd-no-x11", Profile: Server, Title: "X11 is not forwarded",
			Why: "The host could read the keystrokes of connected users.", Refs: []string{"Lynis SSH-7408"},
			Risk: "graphical programs cannot be displayed over SSH"},
			directive{name: "X11Forwarding", value: "no"}),
		limitAccessRule(),
		rootLoginRule(),
		sshdRule(Rule{ID: "sshd-no-passwords", Profile: Strict, Title: "Logins are by key only", SkipReason: skipWithoutKeyLogin,
			Why: "A key cannot be guessed.", Refs: []string{"ANSSI OpenSSH R10"},
			Risk: "users without a key are locked out"},
			directive{name: "PasswordAuthentication", value: "no"}, directive{name: "KbdInteractiveAuthentication", value: "no"}),
		sshdRule(Rule{ID: "sshd-no-forwarding", Profile: Strict, Title: "No connections are forwarded",
			Why: "A login must not bypass the firewall.", Refs: cisRefs("5.1.8", "5.1.8", "Lynis SSH-7408"),
			Risk: "tunnels, agent forwarding and use as a jump host stop working"},
			directive{name: "DisableForwarding", value: "yes"}),
		sshdRule(Rule{ID: "sshd-no-gssapi", Profile: Strict, Title: "Kerberos authentication is disabled",
			Why: "Unused authentication methods add attack surface.", Refs: cisRefs("5.1.9", "5.1.9"),
			Risk: "logins with a Kerberos ticket stop working"},
			directive{name: "GSSAPIAuthentication", value: "no"}),
	}
}

// limitAccessRule denies SSH to service accounts. An allowlist would be stricter, but would lock out operator accounts created later.
func limitAccessRule() Rule {
	return Rule{ID: "sshd-limit-access", Profile: Server, Title: "Service accounts cannot log in over SSH", SkipReason: skipWithoutSshd,
		Why: "A key planted in a service's home directory gives no access.", Refs: cisRefs("5.1.4", "5.1.4"),
		Risk: "logging in as postgres is refused, unless it has keys already",
		Items: func(ctx context.Context, h *Host) ([]Item, error) {
			settings, err := h.SshdSettings(ctx)
			if err != nil {
				return nil, err
			}
			accounts, err := h.Accounts()
			if err != nil {
				return nil, err
			}
			deny := []string{"bin", "daemon", "games", "man", "nobody", "www-data"}
			for _, name := range []string{"haproxy", "postgres"} { // a backup may log in as postgres
				i := slices.IndexFunc(accounts, func(a Account) bool { return a.Name == name })
				if i < 0 || !h.hasKey(accounts[i], settings["authorizedkeysfile"], false) {
					deny = append(deny, name)
				}
			}
			// DenyUsers lists are cumulative, so the operator's lines stay.
			line := "DenyUsers " + strings.Join(deny, " ")
			return []Item{
				Block{Path: sshdDropIn, Lines: []string{line}, Mode: 0o600, Service: sshdService(h)},
				Block{Path: sshdConfig, Lines: []string{line}, Top: true, Mode: 0o600, Service: sshdService(h)},
			}, nil
		}}
}

// skipWithoutKeyLogin guards the rules that disable password logins.
func skipWithoutKeyLogin(h *Host) string {
	if reason := skipWithoutSshd(h); reason != "" {
		return reason
	}
	return lockoutReason(h, func(string) bool { return true })
}

// lockoutReason returns why disabling password logins for the affected accounts would lock a user out, or "".
func lockoutReason(h *Host, affects func(account string) bool) string {
	access, err := h.inspectSSHAccess(context.Background())
	if err != nil {
		return err.Error()
	}
	if access.admin == "" && !access.rootHasKey {
		return "no account with a key can become root: this rule would lock everybody out. Create an account with a key and sudo"
	}
	if access.passwordOnlyUser != "" && affects(access.passwordOnlyUser) {
		return fmt.Sprintf("you are logged in as %s, who has no key: this rule would lock you out. Add a key first", access.passwordOnlyUser)
	}
	return ""
}

// rootLoginRule disables root logins if another account can become root. If only root has a key, or the caller logged in as root,
// it disables only root's password logins.
func rootLoginRule() Rule {
	return Rule{ID: "sshd-root-login", Profile: Server,
		Title: "Root login is disabled, or key-only if no other account can become root",
		Why:   "Personal accounts identify users in the log, and every attacker knows the name root.",
		Refs:  cisRefs("5.1.20", "5.1.21", "Lynis SSH-7412"),
		Risk:  "log in with the other account and use sudo; scripts that log in as root stop working",
		SkipReason: func(h *Host) string {
			if reason := skipWithoutSshd(h); reason != "" {
				return reason
			}
			if current, err := h.sshdSetting(context.Background(), "PermitRootLogin"); err == nil && current == "no" {
				return ""
			}
			return lockoutReason(h, func(account string) bool { return account == "root" })
		},
		Items: func(ctx context.Context, h *Host) ([]Item, error) {
			access, err := h.inspectSSHAccess(ctx)
			if err != nil {
				return nil, err
			}
			value := "no"
			if access.admin == "" || h.loginUID() == "0" {
				value = "prohibit-password"
			}
			return sshdItems(ctx, h, keepIfAcceptable("PermitRootLogin", value, func(current string) bool { return current == "no" }))
		}}
}
