//go:build full

package systemd_test

import (
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/systemd/machine"
)

// byCloudInit makes a cluster of blank hosts at their boot, from the user data in contrib
// and the apt repository of a release. The witness comes late.
func (j *journey) byCloudInit(t *testing.T) {
	ctx := within(t, 15*time.Minute)
	repository := j.publish(t)
	values := map[string]string{"apt_url": "file:/srv/pgha/"}
	for _, name := range []string{"join_secret", "witness_secret"} {
		values[name] = strings.TrimSpace(run(t, nil, bin, "token", "generate"))
	}
	key, err := os.ReadFile(filepath.Join(repository, "pgha.asc"))
	if err != nil {
		t.Fatal(err)
	}
	values["base64encode(apt_key)"] = base64.StdEncoding.EncodeToString(key)
	template, err := os.ReadFile(contrib + "/cloud-init/pgha.yml")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range j.all() {
		must(ctx, t, m, "rm", "-f", program)
		must(ctx, t, m, "rm", "/etc/cloud/cloud-init.disabled")
		files, err := filepath.Glob(filepath.Join(repository, "*"))
		if err != nil {
			t.Fatal(err)
		}
		seed := t.TempDir()
		for name, text := range map[string]string{
			"user-data": userData(string(template), m != j.w, values), "meta-data": "instance-id: " + m.Name() + "\nlocal-hostname: " + m.Name() + "\n",
			// What a cloud does elsewhere.
			"test.cfg": "datasource_list: [NoCloud]\nnetwork: {config: disabled}\nlocale: false\n",
		} {
			if err := os.WriteFile(filepath.Join(seed, name), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		into := map[string]string{seed + "/user-data": "/var/lib/cloud/seed/nocloud/user-data", seed + "/meta-data": "/var/lib/cloud/seed/nocloud/meta-data", seed + "/test.cfg": "/etc/cloud/cloud.cfg.d/99-test.cfg"}
		for _, f := range files {
			into[f] = "/srv/pgha/" + filepath.Base(f)
		}
		for from, to := range into {
			if err := m.Copy(from, to); err != nil {
				t.Fatal(err)
			}
		}
		m.PowerOff()
	}
	boots := make(chan error, 2)
	for _, m := range []*machine.Machine{j.n2, j.n1} {
		go func() { boots <- m.PowerOn(ctx) }()
	}
	for range 2 {
		if err := <-boots; err != nil {
			t.Fatal(err)
		}
	}
	waitStatus(t, j.n1, "a second data node", func(s api.Status) bool { return len(s.Members) == 2 })
	if err := j.w.PowerOn(ctx); err != nil {
		t.Fatal(err)
	}
	waitHealthy(t, j.all()...)
	for _, m := range j.all() {
		if out := enter(ctx, t, m, 0, "cloud-init", "status", "--wait", "--long"); !strings.Contains(out, "status: done") {
			t.Errorf("cloud-init on %s:\n%s", m.Name(), out)
		}
		must(ctx, t, m, "sh", "-c", "! ls /etc/pgha/*.secret")
		must(ctx, t, m, "pgha", "up", "--yes")                     // which reads the same file
		must(ctx, t, m, "touch", "/etc/cloud/cloud-init.disabled") // its work is done
	}
	j.packageChanges(t, repository)
	j.takeOut(t)
	for _, m := range j.all() {
		must(ctx, t, m, "dpkg", "--remove", "pgha")
	}
}

// packageChanges: the Debian package neither stops nor starts anything, PostgreSQL least of
// all, and does not go while the host is a node.
func (j *journey) packageChanges(t *testing.T, repository string) {
	t.Helper()
	ctx := within(t, 5*time.Minute)
	processes := func() string {
		return show(ctx, t, j.n1, "MainPID") + " " + must(ctx, t, j.n1, "sh", "-c", "head -n 1 /var/lib/pgha/postgres/*/data/postmaster.pid")
	}
	before := processes()
	if err := j.n1.Copy(j.pack(t, repository, "v0.1.1"), "/root/pgha.deb"); err != nil {
		t.Fatal(err)
	}
	if out := must(ctx, t, j.n1, "dpkg", "--install", "/root/pgha.deb"); !strings.Contains(out, "pgha upgrade") {
		t.Errorf("the package does not say how its program comes to run: %s", out)
	}
	if now := processes(); now != before {
		t.Errorf("daemon and PostgreSQL were processes %s, and are %s after the package has changed", before, now)
	}
	must(ctx, t, j.n1, "test", "/proc/"+show(ctx, t, j.n1, "MainPID")+"/exe", "-ef", "/usr/lib/pgha/pgha.previous") // the way back after a reboot
	// Over a program that was copied to the host.
	must(ctx, t, j.n1, "sh", "-ec", "cp /usr/lib/pgha/pgha "+program+"; pgha host-task unit "+program+"; systemctl restart pgha")
	out := must(ctx, t, j.n1, "dpkg", "--install", "/root/pgha.deb")
	change := regexp.MustCompile(`(?m)^ +ln .*`).FindString(out)
	if !strings.Contains(out, "runs "+program+", ") || change == "" {
		t.Fatalf("the package does not say that its program is not used, and how it would be: %s", out)
	}
	must(ctx, t, j.n1, "/var/lib/dpkg/info/pgha.prerm", "remove") // nobody needs it
	enter(ctx, t, j.n1, 0, "sh", "-c", change)
	must(ctx, t, j.n1, "rm", program)
	if got := show(ctx, t, j.n1, "ExecStart"); !strings.Contains(got, "path=/usr/lib/pgha/pgha ") {
		t.Errorf("the unit starts %s", got)
	}
	waitHealthy(t, j.all()...)
	if out, err := j.n1.Run(ctx, "dpkg", "--remove", "pgha"); err == nil || !strings.Contains(out, "pgha leave") {
		t.Errorf("the package of a node was removed: %v: %s", err, out)
	}
}

// publish makes the apt repository of a release, and gives its directory.
func (j *journey) publish(t *testing.T) string {
	t.Helper()
	dir, keys := t.TempDir(), t.TempDir()
	env := []string{"GNUPGHOME=" + keys, "GPG_KEY=test@pgha.invalid"}
	run(t, env, "gpg", "--batch", "--quiet", "--passphrase", "", "--quick-generate-key", "test@pgha.invalid", "ed25519", "sign")
	j.pack(t, dir, "v0.1.0")
	run(t, env, "../../packaging/index", dir)
	return dir
}

// pack makes the Debian package of a version in dir, and gives its path.
func (j *journey) pack(t *testing.T, dir, version string) string {
	t.Helper()
	manual := filepath.Join(t.TempDir(), "manual") // the program under test has no man page in it
	if err := os.WriteFile(manual, []byte("#!/bin/sh\n[ \"$1\" = man ] || exec "+bin+" \"$@\"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	run(t, []string{"OUT=" + dir, "COMPRESS=none"}, "../../packaging/build", bin, version, runtime.GOARCH, manual)
	return filepath.Join(dir, fmt.Sprintf("pgha_%s_%s.deb", strings.TrimPrefix(version, "v"), runtime.GOARCH))
}

// run runs a program on this machine, and returns what it has printed.
func run(t *testing.T, env []string, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %q: %v", name, args, err)
	}
	return string(out)
}

// userData fills in a template as Terraform does, as far as this one goes.
func userData(text string, data bool, values map[string]string) string {
	only := "$1"
	if !data {
		only = ""
	}
	text = regexp.MustCompile(`(?s)%\{ if role == "data" ~\}\n(.*?)%\{ endif ~\}\n`).ReplaceAllString(text, only)
	for name, value := range values {
		text = strings.ReplaceAll(text, "${"+name+"}", value)
	}
	return strings.ReplaceAll(text, "10.0.0.", "10.124.0.") // as the guide says: put the addresses of your VMs into it
}
