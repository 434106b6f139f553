//go:build integration || full

package harden

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// fakeDebian simulates the files and commands of a fresh Debian installation.
type fakeDebian struct {
	*Host
	t         *testing.T
	installed map[string]bool
	active    map[string]bool
	commands  []string          // each command, in order
	onInstall map[string]func() // by package name
	onPurge   map[string]func()
	fails     map[string]bool // names of commands that fail
}

func (d *fakeDebian) write(path, text string, mode fs.FileMode) {
	d.t.Helper()
	full := d.Path(path)
	if err := errors.Join(os.MkdirAll(filepath.Dir(full), 0o755),
		os.WriteFile(full, []byte(text), mode), os.Chmod(full, mode)); err != nil {
		d.t.Fatal(err)
	}
}

func (d *fakeDebian) read(path string) string {
	d.t.Helper()
	data, err := os.ReadFile(d.Path(path))
	if err != nil {
		d.t.Fatal(err)
	}
	return string(data)
}

func (d *fakeDebian) link(path, target string) {
	d.t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(d.Path(path)), 0o755), os.Symlink(target, d.Path(path))); err != nil {
		d.t.Fatal(err)
	}
}

// newFakeDebian builds a small Debian 12 with sudo, cron, at, rsyslog and avahi, a user ann and a service account postgres.
func newFakeDebian(t *testing.T) *fakeDebian {
	t.Helper()
	d := &fakeDebian{
		Host: &Host{Root: t.TempDir(), Dir: DefaultDir}, t: t,
		installed: map[string]bool{}, active: map[string]bool{"systemd-journald.service": true},
		onInstall: map[string]func(){}, onPurge: map[string]func(){}, fails: map[string]bool{},
	}
	d.Run = d.run
	today := strconv.Itoa(daysSinceEpoch())
	for _, f := range []struct {
		path, text string
		mode       fs.FileMode
	}{
		{"/etc/os-release", "ID=debian\nVERSION_ID=\"12\"\n", 0o644},
		{"/etc/passwd", "root:x:0:0:root:/root:/bin/bash\ndaemon:x:1:1:daemon:/usr/sbin:/usr/sbin/nologin\nann:x:1000:1000::/home/ann:/bin/bash\npostgres:x:101:104::/var/lib/postgresql:/bin/bash\n", 0o644},
		{"/etc/passwd-", "root:x:0:0:root:/root:/bin/bash\n", 0o644},
		{"/etc/shadow", "root:*:" + today + ":0:99999:7:::\ndaemon:*:" + today + ":0:99999:7:::\nann:$y$j9T$x:" +
			today + ":0:99999:7:::\npostgres:!:" + today + "::::::\n", 0o646},
		{"/etc/gshadow", "root:*::\n", 0o640},
		{"/etc/group", "root:x:0:\ndaemon:x:1:\nshadow:x:42:\nutmp:x:43:\nann:x:1000:\npostgres:x:104:\ncrontab:x:105:\n", 0o644},
		{"/etc/shells", "/bin/bash\n", 0o644},
		{"/etc/login.defs", "# comment\nMAIL_DIR        /var/mail\nUMASK\t\t022\nPASS_MAX_DAYS\t99999\nPASS_MIN_DAYS\t0\nPASS_WARN_AGE\t5\nENCRYPT_METHOD SHA512\n", 0o644},
		{"/etc/default/useradd", "SHELL=/bin/sh\n# INACTIVE=-1\n", 0o644},
		{"/etc/bash.bashrc", "[ -z \"$PS1\" ] && return\n", 0o644},
		{"/etc/pam.d/su", "auth       sufficient pam_rootok.so\n@include common-auth\n", 0o644},
		{"/etc/security/faillock.conf", "# deny = 3\n# unlock_time = 600\n# even_deny_root\n", 0o644},
		{"/etc/sudoers", "Defaults\tenv_reset\n%sudo ALL=(ALL:ALL) ALL\n@includedir /etc/sudoers.d\n", 0o440},
		{"/etc/sudoers.d/README", "#\n", 0o444},
		{"/etc/systemd/journald.conf", "[Journal]\n#Storage=auto\n#Compress=yes\n#ForwardToSyslog=yes\n", 0o644},
		{"/usr/lib/tmpfiles.d/var.conf", "f /var/log/wtmp 0664 root utmp -\n", 0o644},
		{"/etc/logrotate.d/dpkg", "/var/log/dpkg.log {\n\tcreate 644 root root\n}\n", 0o644},
		{"/etc/logrotate.d/wtmp", "/var/log/wtmp {\n    missingok\n    monthly\n    create 0664 root utmp\n    rotate 1\n}\n", 0o644},
		{"/usr/lib/systemd/journald.conf.d/syslog.conf", "[Journal]\nForwardToSyslog=yes\n", 0o644},
		{"/var/log/dpkg.log", "x\n", 0o644},
		{"/var/log/dpkg.log.1", "old\n", 0o644},
		{"/var/log/apt/history.log", "x\n", 0o644},
		{"/etc/crontab", "17 * * * * root true\n", 0o644},
		{"/usr/sbin/cron", "", 0o755},
		{"/var/spool/cron/crontabs/ann", "0 3 * * * true\n", 0o600},
		{"/usr/bin/at", "", 0o755},
		{"/etc/at.deny", "alice\n", 0o644},
		{"/usr/lib/systemd/system/avahi-daemon.service", "", 0o644},
		{"/home/ann/.profile", "", 0o640},
		{"/etc/apt/sources.list", "deb http://mirror.example/debian bookworm main\n", 0o644},
		{"/proc/mounts", "/dev/vda1 / ext4 rw 0 0\n", 0o444},
		{"/proc/net/tcp", "  sl  local_address rem_address   st\n   0: 0100007F:0019 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 24561\n", 0o444},
	} {
		d.write(f.path, f.text, f.mode)
	}
	for _, path := range []string{"/etc/cron.d", "/etc/cron.daily", "/run/systemd/transient", "/var/lib/aide"} {
		if err := os.MkdirAll(d.Path(path), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(os.Chown(d.Path("/etc/shadow"), 0, 42), os.Chown(d.Path("/etc/gshadow"), 0, 42),
		os.Chmod(d.Path("/home/ann"), 0o750)); err != nil {
		t.Fatal(err)
	}
	d.link("/etc/systemd/system/multi-user.target.wants/avahi-daemon.service", "/usr/lib/systemd/system/avahi-daemon.service")
	d.active["avahi-daemon.service"] = true
	d.installPAM()
	d.registerPackages()
	return d
}

// stockPAM caches Debian's default PAM files, which are slow to generate.
var (
	stockPAM     map[string]string
	stockPAMOnce sync.Once
)

func (d *fakeDebian) installPAM() {
	d.t.Helper()
	stockPAMOnce.Do(d.generateStockPAM)
	for path, text := range stockPAM {
		d.write(path, text, 0o644)
	}
	if text := d.read(commonAuth); !strings.Contains(text, "pam_unix.so nullok") {
		d.t.Fatalf("common-auth is not as Debian has it:\n%s", text)
	}
}

func (d *fakeDebian) generateStockPAM() {
	d.t.Helper()
	kinds := []string{"auth", "account", "password", "session", "session-noninteractive"}
	from := map[string]string{pamConfigs + "unix": "/usr/share/pam-configs/unix"}
	for _, kind := range kinds {
		from["/etc/pam.d/common-"+kind] = "/usr/share/pam/common-" + kind
	}
	for path, source := range from {
		text, err := os.ReadFile(source)
		if err != nil {
			d.t.Fatal(err)
		}
		d.write(path, string(text), 0o644)
	}
	d.write("/var/lib/pam/seen", "", 0o644)
	d.mustRun("pam-auth-update", "--package", "--force")
	stockPAM = map[string]string{"/var/lib/pam/seen": d.read("/var/lib/pam/seen")}
	for path := range from {
		stockPAM[path] = d.read(path)
	}
	for _, kind := range kinds {
		stockPAM["/var/lib/pam/"+kind] = d.read("/var/lib/pam/" + kind)
	}
}

func (d *fakeDebian) registerPackages() {
	d.onInstall["libpam-pwquality"] = func() {
		d.write(pwqualityConf, "# difok = 1\n# minlen = 8\n", 0o644)
		d.write(pamConfigs+"pwquality", "Name: Pwquality\nDefault: yes\nPriority: 1024\nPassword-Type: Primary\nPassword:\n\trequisite\tpam_pwquality.so retry=3\n", 0o644)
		d.mustRun("pam-auth-update", "--package")
	}
	d.onPurge["libpam-pwquality"] = func() {
		d.mustRun("pam-auth-update", "--package", "--remove", "pwquality")
		d.remove(pwqualityConf, pamConfigs+"pwquality")
	}
	d.onInstall["cracklib-runtime"], d.onPurge["cracklib-runtime"] = func() {}, func() {}
	d.onInstall["auditd"] = func() {
		d.write("/etc/audit/auditd.conf", "log_group = adm\nnum_logs = 5\nmax_log_file = 8\nmax_log_file_action = keep_logs\nspace_left_action = SYSLOG\ndisk_full_action = HALT\n", 0o640)
		d.write("/etc/audit/rules.d/audit.rules", "-D\n", 0o644)
		d.write("/usr/lib/systemd/system/auditd.service", "", 0o644)
	}
	d.onPurge["auditd"] = func() {
		d.remove("/etc/audit/auditd.conf", "/etc/audit/rules.d/audit.rules", "/etc/audit/rules.d",
			"/etc/audit", "/usr/lib/systemd/system/auditd.service")
	}
	d.onInstall["unattended-upgrades"] = func() {
		d.write("/etc/apt/apt.conf.d/50unattended-upgrades", "x\n", 0o644)
		d.write("/etc/apt/apt.conf.d/20auto-upgrades", "x\n", 0o644)
	}
	d.onPurge["unattended-upgrades"] = func() {
		d.remove("/etc/apt/apt.conf.d/50unattended-upgrades", "/etc/apt/apt.conf.d/20auto-upgrades", "/etc/apt/apt.conf.d")
	}
	d.onInstall["systemd-timesyncd"] = func() {
		d.write("/usr/lib/systemd/systemd-timesyncd", "", 0o755)
		d.write("/usr/lib/systemd/system/systemd-timesyncd.service", "", 0o644)
	}
	d.onPurge["systemd-timesyncd"] = func() {
		d.remove("/usr/lib/systemd/systemd-timesyncd", "/usr/lib/systemd/system/systemd-timesyncd.service")
	}
	d.onInstall["aide"] = func() {}
	d.onPurge["aide"] = func() {}
	d.onInstall["aide-common"] = func() { d.write("/usr/lib/systemd/system/dailyaidecheck.timer", "", 0o644) }
	d.onPurge["aide-common"] = func() { d.remove("/usr/lib/systemd/system/dailyaidecheck.timer") }
}

func (d *fakeDebian) mustRun(args ...string) {
	d.t.Helper()
	if _, err := d.run(context.Background(), args...); err != nil {
		d.t.Fatal(err)
	}
}

func (d *fakeDebian) remove(paths ...string) {
	for _, path := range paths {
		_ = os.Remove(d.Path(path)) // a directory that is not empty stays, as with dpkg
	}
}

// run fakes the host's commands. File commands operate on the test tree.
func (d *fakeDebian) run(ctx context.Context, args ...string) (string, error) {
	d.commands = append(d.commands, strings.Join(args, " "))
	if d.fails[args[0]] {
		return "", fmt.Errorf("run %s: it fails", args[0])
	}
	switch args[0] {
	case "sed", "awk", "find", "rm":
		return d.runReal(ctx, args, nil)
	case "pam-auth-update":
		return d.runReal(ctx, append([]string{args[0], "--root", d.Root}, args[1:]...), d.debconfEnv())
	case "systemd-detect-virt":
		return "none\n", exitStatusOne(d.t)
	case "dpkg-query":
		if d.installed[args[len(args)-1]] {
			return "installed\n", nil
		}
		return "", exitStatusOne(d.t)
	case "apt-get":
		return d.apt(args[1:])
	case "systemctl":
		return d.systemctl(args[1:])
	case "chage":
		return "", d.chage(args[1:])
	case "groupadd":
		d.write("/etc/group", d.read("/etc/group")+args[len(args)-1]+":x:999:\n", 0o644)
	case "groupdel":
		text := d.read("/etc/group")
		d.write("/etc/group", strings.ReplaceAll(text, args[1]+":x:999:\n", ""), 0o644)
	case "systemd-run":
		d.write("/run/systemd/transient/pgha-aideinit.service", "", 0o644)
	case "visudo", "augenrules", "apt-config", "rsyslogd":
	default:
		return "", fmt.Errorf("there is no command %s in this test", args[0])
	}
	return "", nil
}

func exitStatusOne(t *testing.T) error {
	err := exec.CommandContext(t.Context(), "false").Run()
	return fmt.Errorf("run: %w", err)
}

// debconfEnv returns an environment that isolates the test from the real debconf database.
func (d *fakeDebian) debconfEnv() []string {
	conf := filepath.Join(d.t.TempDir(), "debconf.conf")
	var b strings.Builder
	b.WriteString("Config: configdb\nTemplates: templatedb\n")
	for _, name := range []string{"config", "template"} {
		fmt.Fprintf(&b, "\nName: %sdb\nDriver: File\nFilename: %s.dat\n", name, filepath.Join(filepath.Dir(conf), name))
	}
	if err := os.WriteFile(conf, []byte(b.String()), 0o600); err != nil {
		d.t.Fatal(err)
	}
	return []string{"DEBCONF_SYSTEMRC=" + conf, "DEBIAN_FRONTEND=noninteractive"}
}

// runReal runs a real command with its paths redirected into the test tree.
func (d *fakeDebian) runReal(ctx context.Context, args, env []string) (string, error) {
	args = slices.Clone(args)
	for i, a := range args {
		for _, top := range []string{"/etc/", "/var/", "/run/"} {
			if strings.HasPrefix(a, top) {
				args[i] = d.Path(a)
			}
		}
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), env...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return string(out), fmt.Errorf("run %v: %w: %s", args, err, stderr.String())
	}
	return string(out), nil
}

func (d *fakeDebian) apt(args []string) (string, error) {
	var names []string
	for _, a := range args[1:] {
		if !strings.HasPrefix(a, "-") {
			names = append(names, a)
		}
	}
	simulate := slices.Contains(args, "--simulate")
	var out strings.Builder
	for _, name := range names {
		switch {
		case d.onInstall[name] == nil:
			return "", fmt.Errorf("run apt-get: unable to locate package %s", name)
		case args[0] == "install" && !d.installed[name]:
			fmt.Fprintf(&out, "Inst %s (1.0 Debian:12 [all])\n", name)
			if !simulate {
				d.installed[name] = true
				d.onInstall[name]()
			}
		case args[0] == "purge" && d.installed[name]:
			fmt.Fprintf(&out, "Purg %s [1.0]\n", name)
			if !simulate {
				d.onPurge[name]()
				delete(d.installed, name)
			}
		}
	}
	return out.String(), nil
}

func (d *fakeDebian) systemctl(args []string) (string, error) {
	name := args[len(args)-1]
	mask := d.Path("/etc/systemd/system/" + name)
	wants := d.Path("/etc/systemd/system/multi-user.target.wants/" + name)
	switch args[0] {
	case "is-active":
		if d.active[name] {
			return "active\n", nil
		}
		return "inactive\n", exitStatusOne(d.t)
	case "is-enabled":
		if _, err := os.Lstat(mask); err == nil {
			return "masked\n", exitStatusOne(d.t)
		}
		if _, err := os.Lstat(wants); err == nil {
			return "enabled\n", nil
		}
		if d.Exists("/usr/lib/systemd/system/" + name) {
			return "disabled\n", exitStatusOne(d.t)
		}
		return "", fmt.Errorf("run systemctl: %s: No such file or directory", name)
	case "enable":
		d.active[name] = true
		d.link("/etc/systemd/system/multi-user.target.wants/"+name, "/usr/lib/systemd/system/"+name)
	case "mask":
		d.active[name] = false
		d.link("/etc/systemd/system/"+name, "/dev/null")
	case "unmask":
		_ = os.Remove(mask)
	case "disable":
		d.active[name] = false
		_ = os.Remove(wants)
	case "start", "restart":
		d.active[name] = true
	case "stop":
		d.active[name] = false
	case "show":
		return "loaded\n", nil
	}
	return "", nil
}

// chage changes the tree's shadow as the program does.
func (d *fakeDebian) chage(args []string) error {
	user := args[len(args)-1]
	var lines []string
	for line := range strings.Lines(d.read("/etc/shadow")) {
		f := strings.Split(strings.TrimSuffix(line, "\n"), ":")
		if f[0] == user {
			for i, field := range map[string]int{"--maxdays": 4, "--warndays": 5, "--inactive": 6} {
				if f[field] = args[slices.Index(args, i)+1]; f[field] == "-1" {
					f[field] = ""
				}
			}
		}
		lines = append(lines, strings.Join(f, ":")+"\n")
	}
	return os.WriteFile(d.Path("/etc/shadow"), []byte(strings.Join(lines, "")), 0o640)
}

// snapshot describes every path in the tree except pgha's own state.
func (d *fakeDebian) snapshot() map[string]string {
	d.t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(d.Root, func(full string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		path, err := filepath.Rel(d.Root, full)
		if err != nil {
			return err
		}
		if path == "run" || path == "var/lib/pgha" {
			return fs.SkipDir
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		st := info.Sys().(*syscall.Stat_t)
		text := fmt.Sprintf("%s %d:%d", info.Mode(), st.Uid, st.Gid)
		switch {
		case info.Mode().IsRegular():
			data, err := os.ReadFile(full)
			if err != nil {
				return err
			}
			text += "\n" + string(data)
		case info.Mode()&fs.ModeSymlink != 0:
			target, err := os.Readlink(full)
			if err != nil {
				return err
			}
			text += " -> " + target
		}
		all[path] = text
		return nil
	})
	if err != nil {
		d.t.Fatal(err)
	}
	return all
}

const fsSetuid = fs.ModeSetuid

func chown(path string, id int) error { return os.Chown(path, id, id) }
