//go:build full

package systemd_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/docs"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/testbed"
)

// checkDiskStep formats and mounts a disk as the page does. It then removes the disk: without udev, a boot would wait for it.
func checkDiskStep(ctx context.Context, t *testing.T, page *startPage, m *machine.Machine) {
	h := diskHost{m, t}
	h.attachDisk("/dev/disk/by-id/NAME")
	page.run(ctx, m, "mkfs.ext4")
	h.expect(0, "ext4", "findmnt /var/lib/pgha/postgres")
	h.expect(0, "", "umount /var/lib/pgha/postgres; rmdir /var/lib/pgha/postgres /var/lib/pgha; sed -i /pgha/d /etc/fstab")
}

var sampleOutputPattern = regexp.MustCompile("(?s)```text\n(.*?)```")

// checkStatusStep waits until status begins with the lines that the page shows.
func checkStatusStep(ctx context.Context, t *testing.T, page *startPage, m *machine.Machine) {
	want := sampleOutputPattern.FindStringSubmatch(docs.Find(page.name))[1]
	clustertest.Must(t, testbed.Until(ctx, "the status of the page", func() error {
		if out, err := page.try(ctx, m, "pgha status"); err != nil || !strings.HasPrefix(out, want) {
			return errors.Join(err, fmt.Errorf("it is %q, want %q", out, want))
		}
		return nil
	}))
}

func (cs *clusterSuite) testConnectAndProductionPages(t *testing.T) {
	ctx := timeoutContext(t, 15*time.Minute)
	cs.followConnectPage(ctx, t)
	cs.followProductionPage(ctx, t)
}

var psqlCommandPattern = regexp.MustCompile(`PGPASSWORD=\S+ psql .*`)

func (cs *clusterSuite) followConnectPage(ctx context.Context, t *testing.T) {
	page := readStartPage(t, "connect")
	floating := netip.MustParseAddr(cs.n1.Addr()).As4()
	floating[3] = 100
	address := netip.AddrFrom4(floating).String()
	page.replace("10.0.0.100", address, " app", " shop") // other scenarios own the database app

	page.run(ctx, cs.n1, "floating=")
	page.run(ctx, cs.n1, "clients+=")
	psql := psqlCommandPattern.FindString(page.run(ctx, cs.n1, "db create"))
	if got := mustRun(ctx, t, cs.n1, "sh", "-c", psql+` -Atc "SELECT current_user"`); got != "shop" || !strings.Contains(psql, address) {
		t.Errorf("the printed command %q has logged in as %q", psql, got)
	}
	page.run(ctx, cs.n1, "cert ca")
	mustRun(ctx, t, cs.n1, "openssl", "x509", "-noout", "-in", "pgha-ca.crt")
	if settings := page.run(ctx, cs.n1, "db url"); !strings.Contains(settings, address) || !strings.Contains(settings, "pgha-ca.crt") {
		t.Error("the configuration lacks the floating address or the CA's file")
	}
}

// webhookReceiver answers each POST, and writes its body to the journal.
const webhookReceiver = `
from http.server import *
class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        print(self.rfile.read(int(self.headers["Content-Length"])), flush=True)
        self.send_response(200)
        self.end_headers()
HTTPServer(("", 8099), Handler).serve_forever()`

var authorizedKeyPattern = regexp.MustCompile(`restrict,.*`)

// followProductionPage uses the witness's host as the SSH server and as the receiver of notifications.
func (cs *clusterSuite) followProductionPage(ctx context.Context, t *testing.T) {
	server := cs.witness
	mustRun(ctx, t, server, "systemd-run", "--unit=webhook", "python3", "-c", webhookReceiver)
	mustRun(ctx, t, server, "sh", "-ec", "useradd -m -p '*' nas; install -d -o nas /home/nas/.ssh /home/nas/pgha; systemctl start ssh")
	page := readStartPage(t, "production")
	laterDay := strings.ToLower(time.Now().AddDate(0, 0, 3).Format("Mon")) // the window must not open during the test
	page.replace("USER@HOST/PATH", "nas@"+server.Addr()+"/home/nas/pgha", "'sun ", "'"+laterDay+" ")

	// Earlier scenarios leave notes and warnings, which set doctor's exit status.
	report, _ := page.try(ctx, cs.n1, "pgha doctor")
	// The load of other tests can be critical, and doctor then omits the checklist's rows.
	if strings.Contains(report, "[load]") && strings.Contains(report, "(--all lists it)") {
		report, _ = cs.n1.Run(ctx, "pgha", "doctor", "--all")
	}
	if !strings.Contains(report, "pgha backup on") {
		t.Errorf("doctor does not name the first step of the checklist:\n%s", report)
	}
	page.run(ctx, cs.n1, "backup on", answer{"[y/N]", func(plan string) string {
		mustRun(ctx, t, server, "sh", "-c", `echo "$0" >/home/nas/.ssh/authorized_keys`, authorizedKeyPattern.FindString(plan))
		return "y"
	}})
	page.run(ctx, cs.n1, "backup key")
	page.run(ctx, cs.n1, "backup check")
	page.run(ctx, cs.n1, "acknowledge") // only an open item can be skipped
	page.run(ctx, cs.n1, "notify add", typed("Kind", "webhook"), typed("URL", "http://"+server.Addr()+":8099/"))
	mustRun(ctx, t, server, "journalctl", "--unit=webhook", "--grep", "test")
	_, replica := cs.primaryAndReplica(t)
	page.run(ctx, replica, "pgha drill", confirmation)
	page.run(ctx, cs.n1, "updates.window")
	waitStatus(t, cs.n1, "a complete checklist", func(s api.Status) bool {
		isOpenOrSkipped := func(item api.ChecklistItem) bool { return item.State() != "done" }
		return len(s.Checklist) > 0 && !slices.ContainsFunc(s.Checklist, isOpenOrSkipped)
	})
}
