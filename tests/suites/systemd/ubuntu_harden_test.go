//go:build full && extended

package systemd_test

import (
	_ "embed"
	"strings"
	"testing"
	"time"

	"pgha/internal/base/apt"
	"pgha/tests/kit/machine"
)

//go:embed testdata/ubuntu_updates.sh
var ubuntuUpdatesScript string

// TestUbuntuHarden hardens a host with ufw and a socket-activated sshd, reboots it and reverts.
func TestUbuntuHarden(t *testing.T) {
	n, ctx := machine.NewNet(t), timeoutContext(t, 15*time.Minute)
	m := n.BootLikeUbuntu(t, "audited", "24.04")
	if err := m.Copy(bin, installPath); err != nil {
		t.Fatal(err)
	}
	mustRun(ctx, t, m, "sh", "-ec", `rm -f /etc/apt/sources.list.d/zones.list
		echo 'PasswordAuthentication yes' >/etc/ssh/sshd_config.d/50-cloud-init.conf
		echo 'ClientAliveInterval 120' >/etc/ssh/sshd_config.d/50-cloudimg-settings.conf
		echo 'z /var/log 0775 root adm' >/etc/tmpfiles.d/00rsyslog.conf; systemd-tmpfiles --create 00rsyslog.conf`)
	h := &hardenSuite{net: n, m: m, key: createOperator(ctx, t, m)}
	h.checkLogin(t)
	original := hostDigest(ctx, t, m)
	runLogged(ctx, t, m, 0, "pgha", "harden", "apply", "--yes")
	runLogged(ctx, t, m, 0, "pgha", "harden", "apply", "--yes", "--rule", "sshd-no-passwords")
	mustRun(ctx, t, m, "systemctl", "is-active", "ssh.service")
	h.checkLogin(t)
	if err := m.Reboot(ctx); err != nil {
		t.Fatal(err)
	}
	h.checkLogin(t)
	if out := runLogged(ctx, t, m, 0, "pgha", "harden", "check"); !strings.Contains(out, "CIS benchmarks for Debian") {
		t.Error("harden check does not name its benchmarks")
	}
	if out := mustRun(ctx, t, m, "sshd", "-T"); !strings.Contains(out, "clientaliveinterval 120") ||
		!strings.Contains(out, "passwordauthentication no") {
		t.Errorf("sshd must keep the image's keepalive and refuse passwords:\n%s", out)
	}
	runLogged(ctx, t, m, 0, "pgha", "harden", "revert", "--yes")
	h.checkLogin(t)
	checkSameDigest(t, original, hostDigest(ctx, t, m))
}

// TestUbuntuAutomaticUpdates runs unattended-upgrade on a data node: after init, after doctor's remedy and after reset.
func TestUbuntuAutomaticUpdates(t *testing.T) {
	n, ctx := machine.NewNet(t), timeoutContext(t, 15*time.Minute)
	m := n.BootLikeUbuntu(t, "n1", "24.04")
	if err := m.Copy(bin, installPath); err != nil {
		t.Fatal(err)
	}
	aptInstall(ctx, t, m, "--no-install-recommends", "unattended-upgrades")
	mustRun(ctx, t, m, "sh", "-c", `echo 'APT::Periodic::Unattended-Upgrade "1";
		Unattended-Upgrade { Allowed-Origins { "Ubuntu:noble-security"; }; Automatic-Reboot "true"; };
		' >/etc/apt/apt.conf.d/50unattended-upgrades`)
	mustRun(ctx, t, m, "chmod", "775", "/var/log")
	runLogged(ctx, t, m, 0, "pgha", "init", "--yes")
	mustRun(ctx, t, m, "sh", "-c", ubuntuUpdatesScript, "ubuntu_updates.sh", "97")
	mustRun(ctx, t, m, "sh", "-c", "dpkg --install /opt/updates/*/from-*.deb && rm -f /run/reboot-required")
	checkUpdated := func(version, want string) {
		t.Helper()
		mustRun(ctx, t, m, "sh", "-c", ubuntuUpdatesScript, "ubuntu_updates.sh", version)
		runLogged(ctx, t, m, 0, "unattended-upgrade", "--verbose")
		out := mustRun(ctx, t, m, "sh", "-c", `dpkg-query --show 'from-*' haproxy | awk -v v="$0" '$2 == v || $2 == 99 { print $1 }'`, version)
		if got := strings.Join(strings.Fields(out), " "); got != want {
			t.Errorf("unattended-upgrade updated %q, want %q", got, want)
		}
	}
	checkDoctor := func(want string) {
		t.Helper()
		out, _ := m.Run(ctx, "pgha", "doctor") // a single node has warnings
		t.Log(out)
		if !strings.Contains(out, want) {
			t.Errorf("doctor does not say %q", want)
		}
	}
	checkUpdated("97.1", "from-noble-security")
	const remedy = "pgha harden apply --rule updates-security"
	checkDoctor(remedy)
	runLogged(ctx, t, m, 0, strings.Fields(remedy+" --yes")...)
	checkUpdated("97.2", "from-noble from-noble-apps-security from-noble-infra-security from-noble-security")
	checkDoctor("leaves to pgha: haproxy")

	runLogged(ctx, t, m, 0, "pgha", "harden", "revert", "--yes")
	runLogged(ctx, t, m, 0, "pgha", "reset", "--yes")
	mustRun(ctx, t, m, "test", "!", "-e", apt.UpdateExclusionsPath)
	checkUpdated("97.3", "from-noble-security haproxy")
}
