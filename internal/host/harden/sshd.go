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
	sshdProgram = "/usr/sbin/sshd"
	sshdMain    = "/etc/ssh/sshd_config"
	// sshdDropIn sorts before cloud-init's: the first value wins.
	sshdDropIn = "/etc/ssh/sshd_config.d/00-pgha.conf"
	// sshdRuntime is where sshd wants to be; it is made by its unit.
	sshdRuntime = "/run/sshd"
)

// sshdService has sshd look at its configuration before it reads it. Sessions go
// on when it does.
var sshdService = &Service{
	Check:  [][]string{{"install", "-d", "-m", "0755", sshdRuntime}, {sshdProgram, "-t"}},
	Reload: [][]string{{"systemctl", "reload", "ssh.service"}},
	Unit:   "ssh.service",
}

// Sshd returns the settings that sshd would run with, by lower-case name: for each
// its values, in order.
func (h *Host) Sshd(ctx context.Context) (map[string][]string, error) {
	if h.sshd != nil {
		return h.sshd, nil
	}
	// Without it sshd says nothing. It holds nothing, and is gone with the next boot.
	if err := os.MkdirAll(h.Path(sshdRuntime), 0o755); err != nil {
		return nil, fmt.Errorf("make %s: %w", sshdRuntime, err)
	}
	out, err := h.Run(ctx, sshdProgram, "-T", "-C", "lport=22") // with "Match LocalPort" it refuses without a port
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
	settings, err := h.Sshd(ctx)
	if err != nil {
		return "", err
	}
	return strings.Join(settings[strings.ToLower(name)], " "), nil
}

// ways are the ways into a host over SSH with a key.
type ways struct {
	root  bool   // root has a key
	admin string // another account that has a key and can become root; "" none
	// password is who is logged in just now and may have no way back but by password.
	password string
}

// sshWays looks for ways in. It rather misses one than sees one that is not there:
// rules that close other ways rely on it.
func (h *Host) sshWays(ctx context.Context) (ways, error) {
	settings, err := h.Sshd(ctx)
	if err != nil {
		return ways{}, err
	}
	accounts, err := h.Accounts()
	if err != nil {
		return ways{}, err
	}
	w := ways{password: h.byPassword(accounts, settings)}
	if !keyAlone(settings) {
		return w, nil
	}
	_, sudoers, _ := h.Group("sudo")
	for _, a := range accounts {
		if !a.Login() || !h.hasKey(a, settings["authorizedkeysfile"], true) {
			continue
		}
		if a.UID == 0 {
			now := strings.Join(settings["permitrootlogin"], "")
			w.root = w.root || a.Name == "root" && now != "no" && now != "forced-commands-only" && h.sshAllows("root", settings)
			continue
		}
		if w.admin == "" && h.Exists("/usr/bin/sudo") && h.maySudo(a, sudoers) && h.sshAllows(a.Name, settings) {
			w.admin = a.Name
		}
	}
	return w, nil
}

// keyAlone says whether sshd lets anybody in for a key and nothing besides.
func keyAlone(settings map[string][]string) bool {
	if strings.Join(settings["pubkeyauthentication"], "") != "yes" {
		return false
	}
	methods := strings.Fields(strings.Join(settings["authenticationmethods"], " "))
	return len(methods) == 0 || slices.Contains(methods, "any") || slices.Contains(methods, "publickey")
}

// hasKey says whether there is a key with which the account is let in; with sure,
// one that sshd takes whatever its StrictModes, that does not expire, and that opens
// a shell.
func (h *Host) hasKey(a Account, files []string, sure bool) bool {
	if len(files) == 0 {
		files = []string{".ssh/authorized_keys"}
	}
	for _, name := range strings.Fields(strings.Join(files, " ")) {
		name = strings.NewReplacer("%h", a.Home, "%u", a.Name, "%%", "%").Replace(name)
		if !filepath.IsAbs(name) {
			name = filepath.Join(a.Home, name)
		}
		data, err := h.ReadFile(name)
		if err != nil || sure && !h.strictModes(a, name) {
			continue
		}
		for s := bufio.NewScanner(bytes.NewReader(data)); s.Scan(); {
			line := strings.TrimSpace(s.Text())
			// A key with a command of its own opens no shell: cloud images have one for root,
			// backups for postgres.
			lower := strings.ToLower(line)
			if strings.HasPrefix(line, "#") || sure && (strings.Contains(lower, "command=") || strings.Contains(lower, "expiry-time=")) {
				continue
			}
			if strings.Contains(line, "ssh-") || strings.Contains(line, "ecdsa-") {
				return true
			}
		}
	}
	return false
}

// strictModes says whether a file of keys, and the directories above it up to the
// home or the root, are such that sshd believes them.
func (h *Host) strictModes(a Account, path string) bool {
	path, err := h.resolve(path)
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

// maySudo says whether the account can become root: it is named by sudo, and has
// a password to show or needs none.
func (h *Host) maySudo(a Account, sudoers []string) bool {
	files, _ := filepath.Glob(h.Path("/etc/sudoers.d/*")) // the pattern is good
	for _, path := range append(files, h.Path("/etc/sudoers")) {
		data, err := os.ReadFile(path)
		if err != nil || strings.ContainsAny(filepath.Base(path), ".~") { // sudo ignores such names
			continue
		}
		for line := range strings.Lines(string(data)) {
			f := strings.Fields(line)
			if len(f) > 1 && (f[0] == a.Name || f[0] == "%sudo" && slices.Contains(sudoers, a.Name)) && strings.HasSuffix(strings.TrimSpace(line), "ALL") &&
				(strings.Contains(line, "NOPASSWD:") || usable(a.Password)) {
				return true
			}
		}
	}
	return false
}

// usable says whether a password can open with such a hash.
func usable(hash string) bool {
	return hash != "" && !strings.HasPrefix(hash, "!") && !strings.HasPrefix(hash, "*") && hash != "x"
}

// sshAllows says whether sshd lets an account in, as far as its lists are plain names.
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

// byPassword returns who is logged in just now, if sshd takes passwords of him and no
// key; "" for nobody.
func (h *Host) byPassword(accounts []Account, settings map[string][]string) string {
	yes := func(name string) bool { return strings.Join(settings[name], "") == "yes" }
	id := h.loginUID()
	if id == "" || !yes("passwordauthentication") && !yes("kbdinteractiveauthentication") || id == "0" && !yes("permitrootlogin") {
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
	return "uid " + id // of a directory
}

// loginUID returns as whom somebody has logged in who runs this, whatever he became
// since; "" for a program that runs it.
func (h *Host) loginUID() string {
	data, err := h.ReadFile("/proc/self/loginuid")
	id := strings.TrimSpace(string(data))
	switch {
	case errors.Is(err, fs.ErrNotExist) || id == "4294967295":
		return ""
	case err != nil:
		return "0" // who has most to lose
	}
	return id
}
