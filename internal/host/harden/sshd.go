package harden

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	sshdBinary = "/usr/sbin/sshd"
	sshdConfig = "/etc/ssh/sshd_config"
	// sshdDropIn sorts before cloud-init's: the first value wins.
	sshdDropIn = "/etc/ssh/sshd_config.d/00-pgha.conf"
	// sshdRuntimeDir is required by sshd and created by its unit.
	sshdRuntimeDir = "/run/sshd"
)

// sshdService validates the configuration before sshd reads it. Sessions survive a reload and a restart.
func sshdService(h *Host) *Service {
	verb := "reload"
	if h.Exists("/etc/systemd/system/sockets.target.wants/ssh.socket") {
		verb = "restart" // on a reload, some versions try to bind the port that systemd holds, and exit
	}
	return &Service{
		Check:  [][]string{{"install", "-d", "-m", "0755", sshdRuntimeDir}, {sshdBinary, "-t"}},
		Reload: [][]string{{"systemctl", verb, "ssh.service"}},
		Unit:   "ssh.service",
	}
}

// SshdSettings returns sshd's effective settings by lower-case name, each with its values in order.
func (h *Host) SshdSettings(ctx context.Context) (map[string][]string, error) {
	if h.sshd != nil {
		return h.sshd, nil
	}
	// sshd -T needs this directory. It stays empty and disappears at the next boot.
	if err := os.MkdirAll(h.Path(sshdRuntimeDir), 0o755); err != nil {
		return nil, fmt.Errorf("create %s: %w", sshdRuntimeDir, err)
	}
	out, err := h.Run(ctx, sshdBinary, "-T", "-C", "lport=22") // "Match LocalPort" requires a port
	if err != nil {
		return nil, fmt.Errorf("read settings of sshd: %w", err)
	}
	settings := map[string][]string{}
	for line := range strings.Lines(out) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		settings[strings.ToLower(name)] = append(settings[strings.ToLower(name)], value)
	}
	h.sshd = settings
	return settings, nil
}

// sshdSetting returns the setting that sshd would run with, "" for none.
func (h *Host) sshdSetting(ctx context.Context, name string) (string, error) {
	settings, err := h.SshdSettings(ctx)
	if err != nil {
		return "", err
	}
	return strings.Join(settings[strings.ToLower(name)], " "), nil
}

// sshAccess describes which accounts can log in with an SSH key.
type sshAccess struct {
	rootHasKey bool
	admin      string // another account with a key and sudo, or ""
	// passwordOnlyUser is the caller's account, if it may need a password to log in again.
	passwordOnlyUser string
}

// inspectSSHAccess finds working key logins. It errs toward missing a login, because rules that disable other methods rely on the result.
func (h *Host) inspectSSHAccess(ctx context.Context) (sshAccess, error) {
	settings, err := h.SshdSettings(ctx)
	if err != nil {
		return sshAccess{}, err
	}
	accounts, err := h.Accounts()
	if err != nil {
		return sshAccess{}, err
	}
	access := sshAccess{passwordOnlyUser: h.passwordOnlyCaller(accounts, settings)}
	if !allowsKeyOnlyLogin(settings) {
		return access, nil
	}
	_, sudoers, _ := h.Group("sudo")
	for _, a := range accounts {
		if !a.HasLoginShell() || !h.hasKey(a, settings["authorizedkeysfile"], true) {
			continue
		}
		if a.UID == 0 {
			permitRoot := strings.Join(settings["permitrootlogin"], "")
			access.rootHasKey = access.rootHasKey ||
				a.Name == "root" && permitRoot != "no" && permitRoot != "forced-commands-only" && h.sshAllows("root", settings)
			continue
		}
		if access.admin == "" && h.Exists("/usr/bin/sudo") && h.canSudo(a, sudoers) && h.sshAllows(a.Name, settings) {
			access.admin = a.Name
		}
	}
	return access, nil
}

func allowsKeyOnlyLogin(settings map[string][]string) bool {
	if strings.Join(settings["pubkeyauthentication"], "") != "yes" {
		return false
	}
	methods := strings.Fields(strings.Join(settings["authenticationmethods"], " "))
	return len(methods) == 0 || slices.Contains(methods, "any") || slices.Contains(methods, "publickey")
}

// hasKey reports whether the account has an authorized key. With strict, the key must pass StrictModes, never expire and open a shell.
func (h *Host) hasKey(a Account, files []string, strict bool) bool {
	if len(files) == 0 {
		files = []string{".ssh/authorized_keys"}
	}
	for _, name := range strings.Fields(strings.Join(files, " ")) {
		name = strings.NewReplacer("%h", a.Home, "%u", a.Name, "%%", "%").Replace(name)
		if !filepath.IsAbs(name) {
			name = filepath.Join(a.Home, name)
		}
		data, err := h.ReadFile(name)
		if err != nil || strict && !h.passesStrictModes(a, name) {
			continue
		}
		for s := bufio.NewScanner(bytes.NewReader(data)); s.Scan(); {
			line := strings.TrimSpace(s.Text())
			// A key with a forced command opens no shell. Cloud images use such keys for root, and backups for postgres.
			lower := strings.ToLower(line)
			if strings.HasPrefix(line, "#") || strict && (strings.Contains(lower, "command=") || strings.Contains(lower, "expiry-time=")) {
				continue
			}
			if strings.Contains(line, "ssh-") || strings.Contains(line, "ecdsa-") {
				return true
			}
		}
	}
	return false
}

// passesStrictModes reports whether sshd accepts the owner and mode of a key file and of its parents up to the home directory or /.
func (h *Host) passesStrictModes(a Account, path string) bool {
	path, err := h.resolveLinks(path)
	if err != nil {
		return false
	}
	for ; ; path = filepath.Dir(path) {
		var st unix.Stat_t
		if err := unix.Stat(h.Path(path), &st); err != nil || st.Uid != 0 && int(st.Uid) != a.UID || st.Mode&0o022 != 0 {
			return false
		}
		if path == filepath.Clean(a.Home) || path == "/" {
			return true
		}
	}
}

// canSudo reports whether the account can become root: sudoers lists it, and it has a usable password or needs none.
func (h *Host) canSudo(a Account, sudoers []string) bool {
	files, _ := filepath.Glob(h.Path("/etc/sudoers.d/*")) // the pattern is valid
	for _, path := range append(files, h.Path("/etc/sudoers")) {
		data, err := os.ReadFile(path)
		if err != nil || strings.ContainsAny(filepath.Base(path), ".~") { // sudo ignores such names
			continue
		}
		for line := range strings.Lines(string(data)) {
			f := strings.Fields(line)
			if len(f) > 1 && (f[0] == a.Name || f[0] == "%sudo" && slices.Contains(sudoers, a.Name)) &&
				strings.HasSuffix(strings.TrimSpace(line), "ALL") &&
				(strings.Contains(line, "NOPASSWD:") || isUsableHash(a.Password)) {
				return true
			}
		}
	}
	return false
}

// isUsableHash reports whether any password can match hash.
func isUsableHash(hash string) bool {
	return hash != "" && !strings.HasPrefix(hash, "!") && !strings.HasPrefix(hash, "*") && hash != "x"
}

// sshAllows reports whether sshd's allow and deny lists admit an account. It understands only literal names.
func (h *Host) sshAllows(name string, settings map[string][]string) bool {
	list := func(key string) []string { return strings.Fields(strings.Join(settings[key], " ")) }
	denies := func(pattern string) bool {
		user, _, _ := strings.Cut(pattern, "@")
		matched, err := filepath.Match(user, name)
		return matched || err != nil
	}
	if slices.ContainsFunc(list("denyusers"), denies) || len(list("denygroups")) > 0 {
		return false
	}
	if users := list("allowusers"); len(users) > 0 && !slices.Contains(users, name) {
		return false
	}
	groups := list("allowgroups")
	return len(groups) == 0 || slices.ContainsFunc(groups, func(group string) bool {
		_, members, _ := h.Group(group)
		return slices.Contains(members, name)
	})
}

// passwordOnlyCaller returns the caller's login account if sshd accepts a password but no key for it, and "" otherwise.
func (h *Host) passwordOnlyCaller(accounts []Account, settings map[string][]string) string {
	enabled := func(name string) bool { return strings.Join(settings[name], "") == "yes" }
	id := h.loginUID()
	if id == "" || !enabled("passwordauthentication") && !enabled("kbdinteractiveauthentication") ||
		id == "0" && !enabled("permitrootlogin") {
		return ""
	}
	for _, a := range accounts {
		if strconv.Itoa(a.UID) != id {
			continue
		}
		if h.hasKey(a, settings["authorizedkeysfile"], true) {
			return ""
		}
		return a.Name
	}
	return "uid " + id // from a directory service
}

// loginUID returns the UID that the caller logged in with, regardless of su or sudo, or "" outside a login session.
func (h *Host) loginUID() string {
	data, err := h.ReadFile("/proc/self/loginuid")
	id := strings.TrimSpace(string(data))
	switch {
	case errors.Is(err, fs.ErrNotExist) || id == "4294967295":
		return ""
	case err != nil:
		return "0" // assume root, the riskiest case
	}
	return id
}
