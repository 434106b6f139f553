package harden

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	loginDefs   = "/etc/login.defs"
	bashrc      = "/etc/bash.bashrc"
	umaskScript = "/etc/profile.d/50-pgha-umask.sh"
)

// between accepts integers from lo to hi.
func between(lo, hi int) func(string) bool {
	return func(value string) bool {
		n, err := strconv.Atoi(strings.TrimSpace(value))
		return err == nil && n >= lo && n <= hi
	}
}

func accountRules() []Rule {
	return slices.Concat(newAccountRules(), shellRules(), humanAccountRules())
}

// newAccountRules returns the rules for accounts created in the future.
func newAccountRules() []Rule {
	loginDef := func(key, value string, ok func(string) bool) func(context.Context, *Host) ([]Item, error) {
		return fixedItems(Setting{Path: loginDefs, Name: key, Value: value, Sep: "\t", OK: ok})
	}
	return []Rule{
		{
			ID: "login-defs-max-days", Title: "Passwords of new accounts expire after a year", Profile: Strict,
			Why:  "an unused password must not stay valid forever",
			Refs: []string{"CIS Debian 12 1.1.0 5.4.1.1", "Lynis AUTH-9286"},
			Risk: "new accounts, including key-only ones, are locked unless their password is changed yearly (to exempt one: " +
				"chage -M -1 -I -1 NAME); existing and service accounts are not affected",
			Items: loginDef("PASS_MAX_DAYS", "365", between(1, 365)),
		},
		{
			ID: "login-defs-warn-age", Title: "Users are warned a week before their password expires", Profile: Server,
			Why:   "without a warning, users get locked out",
			Refs:  []string{"CIS Debian 12 1.1.0 5.4.1.3"},
			Items: loginDef("PASS_WARN_AGE", "7", between(7, 60)),
		},
		{
			ID: "login-defs-min-days", Title: "The minimum password age is one day", Profile: Strict,
			Why:   "the password history is useless if users can cycle through it in a minute",
			Refs:  []string{"CIS Debian 12 1.1.0 5.4.1.2", "Lynis AUTH-9286"},
			Risk:  "users cannot change a password twice in one day; root can",
			Items: loginDef("PASS_MIN_DAYS", "1", between(1, 7)),
		},
		{
			ID: "login-defs-hash", Title: "Passwords are hashed with yescrypt", Profile: Server,
			Why:   "leaked hashes must be slow to crack",
			Refs:  []string{"CIS Debian 12 1.1.0 5.4.1.4", "ANSSI R68", "Lynis AUTH-9230"},
			Items: loginDef("ENCRYPT_METHOD", "YESCRYPT", nil),
		},
		{
			ID: "login-defs-umask", Title: "New home directories and files are not world-readable", Profile: Server,
			Why:   "files should be private by default",
			Refs:  []string{"CIS Debian 12 1.1.0 5.4.3.3", "ANSSI R36", "Lynis AUTH-9328"},
			Risk:  "new files are not readable by other users",
			Items: loginDef("UMASK", "027", func(v string) bool { return v == "077" || v == "0077" }),
		},
		{
			ID: "useradd-inactive", Title: "New accounts are disabled 45 days after their password expires", Profile: Strict,
			Why:  "misuse of a dormant account goes unnoticed",
			Refs: []string{"CIS Debian 12 1.1.0 5.4.1.5"},
			Risk: "affects new accounts from useradd, including key logins and key-only accounts (to exempt one: " +
				"chage -M -1 -I -1 NAME); passwords of system accounts do not expire",
			Items: fixedItems(Setting{Path: "/etc/default/useradd", Name: "INACTIVE", Value: "45", Sep: "=", OK: between(0, 45)}),
		},
	}
}

// shellRules returns the rules for login shell defaults.
func shellRules() []Rule {
	return []Rule{
		{
			ID: "shell-umask", Title: "Shells start with umask 027", Profile: Server,
			Why:  "files should be private by default",
			Refs: []string{"CIS Debian 12 1.1.0 5.4.3.3", "ANSSI R36", "Lynis AUTH-9328"},
			Risk: "files created in a shell are not world-readable; scripts that need this must set the mode",
			Items: func(_ context.Context, h *Host) ([]Item, error) {
				line := "umask 027"
				if h.hasStricterUmask() {
					line = "umask 077"
				}
				return []Item{
					File{Path: umaskScript, Content: "# Written by pgha harden; pgha harden revert removes it.\n" + line + "\n"},
					Block{Path: bashrc, Lines: []string{line}},
				}, nil
			},
		},
		{
			ID: "shell-timeout", Title: "Idle shells exit after 15 minutes", Profile: Strict,
			Why:   "an unattended terminal can be misused",
			Refs:  []string{"CIS Debian 12 1.1.0 5.4.3.2", "ANSSI R32"},
			Risk:  "idle shells exit, also in screen and tmux; running commands are not interrupted",
			Items: fixedItems(File{Path: "/etc/profile.d/50-pgha-timeout.sh", Content: shellTimeoutScript}),
		},
	}
}

// humanAccountRules returns the rules for existing user accounts.
func humanAccountRules() []Rule {
	return []Rule{
		{
			ID: "people-password-age", Title: "Passwords of existing users expire after a year", Profile: Strict,
			Why:  "an unused password must not stay valid forever",
			Refs: []string{"CIS Debian 12 1.1.0 5.4.1.1", "CIS Debian 12 1.1.0 5.4.1.5"},
			Risk: "users must change their password yearly, or their account is disabled 45 days later, including key logins; " +
				"root and service accounts are exempt",
			Items: func(_ context.Context, h *Host) ([]Item, error) {
				recent, _, err := usersByPasswordAge(h)
				var items []Item
				for _, name := range recent {
					items = append(items, passwordAge(name))
				}
				return items, err
			},
		},
		{
			ID: "people-password-old", Title: "No password is older than a year", Profile: Strict,
			Why:  "expiry would lock these users out, so it is enabled only after they change their password",
			Refs: []string{"CIS Debian 12 1.1.0 5.4.1.1"},
			Risk: "nothing is changed: have the users change their passwords, then apply again",
			Items: findingsProbe("passwords too old to enable expiry", "none", func(_ context.Context, h *Host) ([]string, error) {
				_, old, err := usersByPasswordAge(h)
				return old, err
			}),
		},
		{
			ID: "accounts-key-only-age", Title: "Accounts without a password have no password expiry", Profile: Server,
			Why:  "a key-only user cannot change a password and would be locked out",
			Refs: []string{"CIS Debian 12 1.1.0 5.4.1.1", "CIS Debian 12 1.1.0 5.4.1.5"},
			Risk: "nothing is changed",
			Items: findingsProbe("key-only accounts with password expiry", "none", func(_ context.Context, h *Host) ([]string, error) {
				return expiringKeyOnlyAccounts(h)
			}),
		},
		{
			ID: "home-modes", Title: "Home directories are private", Profile: Server,
			Why:  "home directories contain shell history and keys",
			Refs: []string{"CIS Debian 12 1.1.0 7.2.9-10", "ANSSI R50", "Lynis HOME-9304"},
			Risk: "nothing is changed: a user could redirect root's chmod with a symlink",
			Items: func(_ context.Context, h *Host) ([]Item, error) {
				users, err := humanAccounts(h)
				if err != nil {
					return nil, err
				}
				var perms []Perm
				for _, p := range users {
					if !strings.HasPrefix(p.Home, "/home/") {
						continue
					}
					perms = append(perms, Perm{Path: p.Home, Max: 0o750})
					if private, err := h.isPrivateDir(p.Home); err != nil || private {
						continue // other users cannot reach its files
					}
					// Shell startup and history files.
					for _, name := range []string{".profile", ".bashrc", ".bash_profile", ".bash_login", ".bash_logout", ".bash_history"} {
						perms = append(perms, Perm{Path: p.Home + "/" + name, Max: 0o640})
					}
				}
				return []Item{permProbe("user files accessible to others", perms)}, nil
			},
		},
	}
}

var umask077 = regexp.MustCompile(`(?m)^\s*umask\s+0?077\b`)

// hasStricterUmask reports whether the operator's shell startup files set umask 077.
func (h *Host) hasStricterUmask() bool {
	paths, _ := h.glob("/etc/profile.d/*.sh") // the pattern is valid
	return slices.ContainsFunc(append(paths, "/etc/profile", bashrc), func(path string) bool {
		s, err := h.readState(path)
		return err == nil && path != umaskScript && umask077.Match(s.withoutBlock().data)
	})
}

// shellTimeoutScript sets a read-only TMOUT, which only bash supports. A nested shell inherits it.
const shellTimeoutScript = `# Written by pgha harden; pgha harden revert removes it.
if [ -n "${BASH_VERSION-}" ] && { [ "${TMOUT:-0}" -lt 1 ] || [ "$TMOUT" -gt 900 ]; }; then
	declare -xr TMOUT=900
fi
`

// humanAccounts returns the login accounts other than root and service accounts.
func humanAccounts(h *Host) ([]Account, error) {
	all, err := h.Accounts()
	return slices.DeleteFunc(all, func(a Account) bool { return a.UID < 1000 || a.UID > 60000 || !a.HasLoginShell() }), err
}

const maxPasswordAgeDays = 365

// usersByPasswordAge partitions the users that have a password. Aging would lock the users in old out at once or within two weeks.
func usersByPasswordAge(h *Host) (recent, old []string, err error) {
	users, err := humanAccounts(h)
	if err != nil {
		return nil, nil, err
	}
	data, err := h.ReadFile("/etc/shadow")
	if err != nil {
		return nil, nil, fmt.Errorf("read shadow: %w", err)
	}
	for line := range strings.Lines(string(data)) {
		f := strings.Split(strings.TrimSpace(line), ":")
		i := slices.IndexFunc(users, func(p Account) bool { return p.Name == f[0] })
		if len(f) < 8 || i < 0 || !strings.HasPrefix(users[i].Password, "$") {
			continue // no password that could expire
		}
		changed, err := strconv.Atoi(f[2])
		if age := daysSinceEpoch() - changed; err != nil || age > maxPasswordAgeDays-14 && !isAgingCompliant(f[4]+":"+f[5]+":"+f[6]) {
			old = append(old, fmt.Sprintf("%s for %d days (passwd %s)", f[0], age, f[0]))
			continue
		}
		recent = append(recent, f[0])
	}
	return recent, old, nil
}

// expiringKeyOnlyAccounts returns the login accounts that have no usable password but would still be locked out by password expiry.
func expiringKeyOnlyAccounts(h *Host) ([]string, error) {
	accounts, err := h.Accounts()
	if err != nil {
		return nil, err
	}
	data, err := h.ReadFile("/etc/shadow")
	if err != nil {
		return nil, fmt.Errorf("read shadow: %w", err)
	}
	var found []string
	for line := range strings.Lines(string(data)) {
		f := strings.Split(strings.TrimSpace(line), ":")
		i := slices.IndexFunc(accounts, func(a Account) bool { return a.Name == f[0] })
		if len(f) < 8 || i < 0 || !accounts[i].HasLoginShell() || !strings.HasPrefix(f[1], "!") && !strings.HasPrefix(f[1], "*") {
			continue
		}
		if between(0, 9999)(f[4]) { // on Debian, 99999 means never
			found = append(found, fmt.Sprintf("%s after %s days (chage -M -1 -I -1 %s)", f[0], f[4], f[0]))
		}
	}
	return found, nil
}

// daysSinceEpoch returns today's date in the format of /etc/shadow.
func daysSinceEpoch() int { return int(time.Now().Unix() / 86400) }

// passwordAge returns the item for an account's max:warning:inactive fields in /etc/shadow.
func passwordAge(name string) Command {
	return Command{
		Name: "password age of " + name, Want: fmt.Sprintf("%d:7:45", maxPasswordAgeDays), OK: isAgingCompliant,
		Get: []string{"awk", "-F:", `$1=="` + name + `"{print $5":"$6":"$7}`, "/etc/shadow"},
		Set: func(value string) [][]string {
			f := strings.Split(value, ":")
			for len(f) < 3 {
				f = append(f, "")
			}
			for i := range f {
				if f[i] == "" {
					f[i] = "-1"
				}
			}
			return [][]string{{"chage", "--maxdays", f[0], "--warndays", f[1], "--inactive", f[2], name}}
		},
	}
}

func isAgingCompliant(value string) bool {
	f := strings.Split(value, ":")
	return len(f) == 3 && between(1, maxPasswordAgeDays)(f[0]) && between(7, 60)(f[1]) && between(0, 45)(f[2])
}
