//go:build full

package systemd_test

import (
	"encoding/base64"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/machine"
)

// testCloudInit bootstraps a cluster as fresh hosts boot, from the user data in contrib and a release's apt repository. The
// witness boots late.
func (cs *clusterSuite) testCloudInit(t *testing.T) {
	ctx := timeoutContext(t, 15*time.Minute)
	repository := cs.buildAptRepository(t)
	values := map[string]string{"package.apt_url": "file:/srv/pgha/", `join(" ", disks)`: "", "cluster": fmt.Sprintf(
		"nodes: [{name: n1, address: %s}, {name: n2, address: %s}, {name: witness, address: %s, role: witness}]\n"+
			"settings: {clients: [10.124.0.0/16]}\n", cs.n1.Addr(), cs.n2.Addr(), cs.witness.Addr())}
	for _, name := range []string{"join_secret", "witness_secret"} {
		values[name] = strings.TrimSpace(runLocal(t, nil, bin, "token", "generate"))
	}
	key, err := os.ReadFile(filepath.Join(repository, "pgha.asc"))
	if err != nil {
		t.Fatal(err)
	}
	values["package.apt_key"] = string(key)
	values["apt_url"], values["apt_key"] = values["package.apt_url"], string(key)
	for _, m := range cs.machines() {
		mustRun(ctx, t, m, "rm", "-f", installPath)
		mustRun(ctx, t, m, "rm", "/etc/cloud/cloud-init.disabled")
		files, err := filepath.Glob(filepath.Join(repository, "*"))
		if err != nil {
			t.Fatal(err)
		}
		values, template := maps.Clone(values), "first-boot.yml"
		if m == cs.n2 {
			template = "pgha.yml"
		}
		if m == cs.witness { // covers the other package source
			name := "pgha_0.1.0_" + runtime.GOARCH + ".deb"
			values["package.apt_url"], values["package.url"] = "", "file:///srv/pgha/"+name
			values["package.sha256"] = strings.Fields(runLocal(t, nil, "sha256sum", filepath.Join(repository, name)))[0]
		}
		seed := t.TempDir()
		for name, text := range map[string]string{
			"user-data": renderUserData(readTemplate(t, template), m != cs.witness, values),
			"meta-data": "instance-id: " + m.Name() + "\nlocal-hostname: " + m.Name() + "\n",
			// Stands in for the cloud provider's configuration.
			"test.cfg": "datasource_list: [NoCloud]\nnetwork: {config: disabled}\nlocale: false\n",
		} {
			if err := os.WriteFile(filepath.Join(seed, name), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		destinations := map[string]string{seed + "/user-data": "/var/lib/cloud/seed/nocloud/user-data",
			seed + "/meta-data": "/var/lib/cloud/seed/nocloud/meta-data", seed + "/test.cfg": "/etc/cloud/cloud.cfg.d/99-test.cfg"}
		for _, f := range files {
			destinations[f] = "/srv/pgha/" + filepath.Base(f)
		}
		for from, to := range destinations {
			if err := m.Copy(from, to); err != nil {
				t.Fatal(err)
			}
		}
		m.PowerOff()
	}
	boots := make(chan error, 2)
	for _, m := range []*machine.Machine{cs.n2, cs.n1} {
		go func() { boots <- m.PowerOn(ctx) }()
	}
	for range 2 {
		if err := <-boots; err != nil {
			t.Fatal(err)
		}
	}
	waitStatus(t, cs.n1, "a second data node", func(s api.Status) bool { return len(s.Members) == 2 })
	if err := cs.witness.PowerOn(ctx); err != nil {
		t.Fatal(err)
	}
	waitHealthy(t, cs.machines()...)
	for _, m := range cs.machines() {
		if out := runLogged(ctx, t, m, 0, "cloud-init", "status", "--wait", "--long"); !strings.Contains(out, "status: done") {
			t.Errorf("cloud-init on %s:\n%s", m.Name(), out)
		}
		mustRun(ctx, t, m, "sh", "-c", "! ls /etc/pgha/*.secret")
		mustRun(ctx, t, m, "pgha", "up", "--yes")                     // reads the same cluster file
		mustRun(ctx, t, m, "touch", "/etc/cloud/cloud-init.disabled") // cloud-init is no longer needed
	}
	mustRun(ctx, t, cs.n1, "pgha-first-boot") // is repeatable
	cs.checkPackageUpgrade(t, repository)
	cs.resetAllNodes(t)
	for _, m := range cs.machines() {
		mustRun(ctx, t, m, "dpkg", "--remove", "pgha")
	}
}

// checkPackageUpgrade verifies that the Debian package stops and starts no process, above all not PostgreSQL, and cannot be
// removed from a node.
func (cs *clusterSuite) checkPackageUpgrade(t *testing.T, repository string) {
	t.Helper()
	ctx := timeoutContext(t, 5*time.Minute)
	processes := func() string {
		return unitProperty(ctx, t, cs.n1, "MainPID") + " " +
			mustRun(ctx, t, cs.n1, "sh", "-c", "head -n 1 /var/lib/pgha/postgres/*/data/postmaster.pid")
	}
	before := processes()
	if err := cs.n1.Copy(cs.buildPackage(t, repository, "v0.1.1"), "/root/pgha.deb"); err != nil {
		t.Fatal(err)
	}
	if out := mustRun(ctx, t, cs.n1, "dpkg", "--install", "/root/pgha.deb"); !strings.Contains(out, "pgha upgrade") {
		t.Errorf("the package does not say how its program comes to run: %s", out)
	}
	if after := processes(); after != before {
		t.Errorf("daemon and PostgreSQL were processes %s, and are %s after the package has changed", before, after)
	}
	// allows a rollback after a reboot
	mustRun(ctx, t, cs.n1, "test", "/proc/"+unitProperty(ctx, t, cs.n1, "MainPID")+"/exe", "-ef", "/usr/lib/pgha/pgha.previous")
	// Install the package while the unit runs a manually copied binary.
	mustRun(ctx, t, cs.n1,
		"sh", "-ec", "cp /usr/lib/pgha/pgha "+installPath+"; pgha host-task unit "+installPath+"; systemctl restart pgha")
	out := mustRun(ctx, t, cs.n1, "dpkg", "--install", "/root/pgha.deb")
	remedy := regexp.MustCompile(`(?m)^ +ln .*`).FindString(out)
	if !strings.Contains(out, "runs "+installPath+", ") || remedy == "" {
		t.Fatalf("the package does not say that its program is not used, and how it would be: %s", out)
	}
	mustRun(ctx, t, cs.n1, "/var/lib/dpkg/info/pgha.prerm", "remove") // allowed, since the packaged binary is unused
	runLogged(ctx, t, cs.n1, 0, "sh", "-c", remedy)
	mustRun(ctx, t, cs.n1, "rm", installPath)
	if got := unitProperty(ctx, t, cs.n1, "ExecStart"); !strings.Contains(got, "path=/usr/lib/pgha/pgha ") {
		t.Errorf("the unit starts %s", got)
	}
	waitHealthy(t, cs.machines()...)
	if out, err := cs.n1.Run(ctx, "dpkg", "--remove", "pgha"); err == nil || !strings.Contains(out, "pgha leave") {
		t.Errorf("the package of a node was removed: %v: %s", err, out)
	}
}

// buildAptRepository builds a release's apt repository and returns its directory.
func (cs *clusterSuite) buildAptRepository(t *testing.T) string {
	t.Helper()
	dir, keys := t.TempDir(), t.TempDir()
	env := []string{"GNUPGHOME=" + keys, "GPG_KEY=test@pgha.invalid"}
	runLocal(t, env, "gpg", "--batch", "--quiet", "--passphrase", "", "--quick-generate-key", "test@pgha.invalid", "ed25519", "sign")
	cs.buildPackage(t, dir, "v0.1.0")
	runLocal(t, env, "../../../packaging/index", dir)
	return dir
}

// buildPackage builds a Debian package in dir and returns its path.
func (cs *clusterSuite) buildPackage(t *testing.T, dir, version string) string {
	t.Helper()
	manual := filepath.Join(t.TempDir(), "manual") // the binary under test has no man page
	if err := os.WriteFile(manual, []byte("#!/bin/sh\n[ \"$1\" = man ] || exec "+bin+" \"$@\"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	runLocal(t, []string{"OUT=" + dir, "COMPRESS=none"}, "../../../packaging/build", bin, version, runtime.GOARCH, manual)
	return filepath.Join(dir, fmt.Sprintf("pgha_%s_%s.deb", strings.TrimPrefix(version, "v"), runtime.GOARCH))
}

// runLocal runs a command on the test machine and returns its standard output.
func runLocal(t *testing.T, env []string, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %q: %v", name, args, err)
	}
	return string(out)
}

// readTemplate returns a cloud-init template with the test hosts' addresses in place of the examples.
func readTemplate(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(contribDir + "/cloud-init/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(text), "10.0.0.", "10.124.0.")
}

// renderUserData expands the subset of Terraform's template syntax that the user data uses. values is keyed by expression.
func renderUserData(text string, isDataNode bool, values map[string]string) string {
	conditions := map[string]bool{`role == "data"`: isDataNode, "can(package.apt_url)": values["package.apt_url"] != "",
		"can(package.url)": values["package.sha256"] != ""}
	for condition, holds := range conditions {
		replacement := ""
		if holds {
			replacement = "$1"
		}
		block := regexp.MustCompile(`(?s)%\{ if ` + regexp.QuoteMeta(condition) + ` ~\}\n(.*?)%\{ endif ~\}\n`)
		text = block.ReplaceAllString(text, replacement)
	}
	for name, value := range values {
		text = strings.ReplaceAll(text, "${"+name+"}", value)
		text = strings.ReplaceAll(text, "${base64encode("+name+")}", base64.StdEncoding.EncodeToString([]byte(value)))
	}
	return text
}
