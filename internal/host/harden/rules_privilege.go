package harden

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// suGroup is the group required to use su. It stays empty.
const suGroup = "sugroup"

func privilegeRules() []Rule {
	return slices.Concat(sudoRules(), identityRules())
}

// sudoRules returns the rules for sudo and su.
func sudoRules() []Rule {
	return []Rule{
		{
			ID: "sudo-defaults", Title: "sudo logs commands, times out after 15 minutes and uses a pty", Profile: Server,
			Why:        "root commands can be traced, and cannot inject input into the user's terminal",
			Refs:       []string{"CIS Debian 12 1.1.0 5.2.2", "CIS Debian 12 1.1.0 5.2.3", "CIS Debian 12 1.1.0 5.2.6", "ANSSI R39"},
			SkipReason: skipWithoutSudo,
			Items:      sudoDefaultsItems,
		},
		{
			ID: "sudo-file-modes", Title: "Only root can read and write the sudoers files", Profile: Server,
			Why:        "write access gives root access; read access reveals the privileged accounts",
			Refs:       []string{"ANSSI R50"},
			SkipReason: skipWithoutSudo,
			Items: func(_ context.Context, h *Host) ([]Item, error) {
				items := []Item{
					Perm{Path: "/etc/sudoers", Max: 0o440, Owner: "root", Group: "root"},
					Perm{Path: "/etc/sudoers.d", Max: 0o750, Owner: "root", Group: "root"},
				}
				paths, err := h.glob("/etc/sudoers.d/*")
				for _, path := range paths {
					items = append(items, Perm{Path: path, Max: 0o440, Owner: "root", Group: "root"})
				}
				return items, err
			},
		},
		{
			ID: "sudo-asks", Title: "sudo asks for a password", Profile: Strict,
			Why:        "an unattended shell must not give root access",
			Refs:       []string{"CIS Debian 12 1.1.0 5.2.4", "CIS Debian 12 1.1.0 5.2.5"},
			Risk:       "nothing is changed: cloud images rely on NOPASSWD, and key-only accounts could no longer use sudo",
			SkipReason: skipWithoutSudo,
			Items: fixedItems(Probe{Name: "sudo without a password",
				Want: "no NOPASSWD and no !authenticate in sudoers", Check: checkPasswordlessSudo}),
		},
		{
			ID: "su-group", Title: "su is restricted to an empty group", Profile: Strict,
			Why:        "sudo is logged and can be granted per command; su needs only a guessed password",
			Refs:       []string{"CIS Debian 12 1.1.0 5.2.7", "Lynis AUTH-9218"},
			Risk:       "only root may use su; others use sudo",
			SkipReason: skipWithout("/etc/pam.d/su", "no su"),
			Items: fixedItems(
				Command{
					Name: "group " + suGroup, Want: suGroup,
					Get: []string{"sed", "-n", "s/^\\(" + suGroup + "\\):.*/\\1/p", "/etc/group"},
					Set: func(value string) [][]string {
						if value == "" {
							return [][]string{{"groupdel", suGroup}}
						}
						return [][]string{{"groupadd", "--system", "--force", suGroup}}
					},
				},
				Block{Path: "/etc/pam.d/su", Top: true, Lines: []string{
					"auth sufficient pam_rootok.so",
					"auth required pam_wheel.so use_uid group=" + suGroup,
				}},
			),
		},
	}
}

// identityRules returns the consistency checks for passwd and shadow.
func identityRules() []Rule {
	return []Rule{
		{
			ID: "accounts-root", Title: "Only root has uid 0", Profile: Server,
			Why:  "a second root account is a hidden back door",
			Refs: []string{"CIS Debian 12 1.1.0 5.4.2.1", "CIS Debian 12 1.1.0 5.4.2.2", "Lynis AUTH-9204"},
			Items: accountProbe("accounts with uid 0", "only root",
				func(a Account) bool { return a.UID == 0 && (a.Name != "root" || a.GID != 0) }),
		},
		{
			ID: "accounts-empty-password", Title: "No account has an empty password", Profile: Server,
			Why:  "such an account is open to everyone",
			Refs: []string{"CIS Debian 12 1.1.0 7.2.2", "Lynis AUTH-9283"},
			Items: accountProbe("accounts with an empty password", "none: set one with passwd NAME, or lock it with passwd --lock NAME",
				func(a Account) bool { return a.Password == "" }),
		},
		{
			ID: "accounts-service-shell", Title: "Service accounts have no shell", Profile: Server,
			Why:  "a compromised service must not provide a login",
			Refs: []string{"CIS Debian 12 1.1.0 5.4.2.7"},
			Risk: "nothing is changed; postgres keeps its shell, which runbooks and cron use",
			Items: accountProbe("service accounts with a shell", "none but postgres: usermod --shell /usr/sbin/nologin NAME",
				func(a Account) bool { return a.UID > 0 && a.UID < 1000 && a.HasLoginShell() && a.Name != "postgres" }),
		},
		{
			ID: "accounts-unique", Title: "No two accounts share a name or an id", Profile: Server,
			Why:   "their actions could not be distinguished",
			Refs:  []string{"CIS Debian 12 1.1.0 7.2.5", "CIS Debian 12 1.1.0 7.2.7", "Lynis AUTH-9208"},
			Items: fixedItems(Probe{Name: "accounts that share a name or an id", Want: "none", Check: checkDuplicateAccounts}),
		},
	}
}

const sudoersFile = "/etc/sudoers.d/50-pgha"

// sudoDefaultsItems adds only defaults that the operator has not set at least as strictly: the last setting wins, and pgha's file
// is read later.
func sudoDefaultsItems(_ context.Context, h *Host) ([]Item, error) {
	text := "# Written by pgha harden; pgha harden revert removes it.\nDefaults use_pty\n"
	var items []Item
	// sudo-rs reads the same files, rejects logfile and always logs to the journal.
	hasSudoRS := h.Exists("/usr/bin/sudo-rs") || h.Exists("/usr/lib/cargo/bin/sudo")
	if h.sudoDefault("logfile") == "" && !hasSudoRS {
		text += "Defaults logfile=\"/var/log/sudo.log\"\n"
		items = append(items, File{Path: "/etc/logrotate.d/pgha-sudo", Content: sudoLogrotateConf})
	}
	if minutes, err := strconv.ParseFloat(h.sudoDefault("timestamp_timeout"), 64); err != nil || minutes < 0 || minutes > 15 {
		text += "Defaults timestamp_timeout=15\n"
	}
	check := &Service{Check: [][]string{{"visudo", "--check", "--quiet"}}}
	return append(items, File{Path: sudoersFile, Content: text, Mode: 0o440, Service: check}), nil
}

// sudoDefault returns the operator's global value of a sudo setting, or "".
func (h *Host) sudoDefault(name string) string {
	set := regexp.MustCompile(`^\s*Defaults\s(?:[^#]*[\s,])?` + name + `\s*=\s*"?([^\s,"]+)`)
	paths, _ := h.glob("/etc/sudoers.d/*") // the pattern is valid
	value := ""
	for _, path := range append([]string{"/etc/sudoers"}, paths...) {
		data, err := h.ReadFile(path)
		if err != nil || path == sudoersFile || strings.ContainsAny(filepath.Base(path), ".~") { // sudo ignores such names
			continue
		}
		for line := range strings.Lines(strings.ReplaceAll(string(data), "\\\n", " ")) {
			if m := set.FindStringSubmatch(line); m != nil {
				value = m[1]
			}
		}
	}
	return value
}

const sudoLogrotateConf = `# Written by pgha harden; pgha harden revert removes it.
/var/log/sudo.log {
	monthly
	rotate 12
	compress
	delaycompress
	missingok
	notifempty
	create 600 root root
}
`

var skipWithoutSudo = skipWithout("/etc/sudoers", "no sudo")

// glob lists the host's paths that match a pattern, in order.
func (h *Host) glob(pattern string) ([]string, error) {
	found, err := filepath.Glob(h.Path(pattern))
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", pattern, err)
	}
	for i, path := range found {
		rel, err := filepath.Rel(h.Root, path)
		if err != nil {
			return nil, fmt.Errorf("list %s: %w", pattern, err)
		}
		found[i] = "/" + rel
	}
	return found, nil
}

// accountProbe returns a Rule.Items that reports the violating accounts.
func accountProbe(name, want string, violates func(Account) bool) func(context.Context, *Host) ([]Item, error) {
	return findingsProbe(name, want, func(_ context.Context, h *Host) (found []string, err error) {
		all, err := h.Accounts()
		for _, a := range all {
			if violates(a) {
				found = append(found, a.Name)
			}
		}
		return found, err
	})
}

// formatFindings formats a labeled list, truncated if it is long.
func formatFindings(label string, found []string) string {
	const maxListed = 8
	switch {
	case len(found) == 0:
		return label + ": none"
	case len(found) > maxListed:
		return fmt.Sprintf("%s: %s and %d more", label, strings.Join(found[:maxListed], ", "), len(found)-maxListed)
	}
	return label + ": " + strings.Join(found, ", ")
}

func checkDuplicateAccounts(_ context.Context, h *Host) (string, bool, error) {
	all, err := h.Accounts()
	if err != nil {
		return "", false, err
	}
	var found []string
	for i, a := range all {
		if j := slices.IndexFunc(all, func(b Account) bool { return b.Name == a.Name || b.UID == a.UID }); j != i {
			found = append(found, fmt.Sprintf("%s and %s (%d)", all[j].Name, a.Name, a.UID))
		}
	}
	return formatFindings("accounts that share a name or an id", found), len(found) == 0, nil
}

var noPasswordPattern = regexp.MustCompile(`^[^#]*(\bNOPASSWD\s*:|\s!authenticate)`)

func checkPasswordlessSudo(_ context.Context, h *Host) (string, bool, error) {
	paths, err := h.glob("/etc/sudoers.d/*")
	if err != nil {
		return "", false, err
	}
	var found []string
	for _, path := range append([]string{"/etc/sudoers"}, paths...) {
		data, err := h.ReadFile(path)
		if err != nil {
			if errors.Is(err, syscall.EISDIR) {
				continue
			}
			return "", false, fmt.Errorf("read %s: %w", path, err)
		}
		for line := range strings.Lines(string(data)) {
			if noPasswordPattern.MatchString(line) {
				found = append(found, fmt.Sprintf("%q in %s", strings.TrimSpace(line), path))
			}
		}
	}
	return formatFindings("sudo without a password", found), len(found) == 0, nil
}
