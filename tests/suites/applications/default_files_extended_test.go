//go:build full && extended

package applications

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/docs"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/manual"
	"pgha/tests/kit/testbed"
)

// These tests apply the manual's instructions to the files that Debian's packages install.

func defaultFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	clustertest.Must(t, err)
	return string(text)
}

func testPrometheusFiles(t *testing.T, c *clustertest.Cluster) {
	const dir = toolFiles + "/prometheus"
	printed := runScript(t, c, "n1", "root", "mkdir -p "+toolFiles+"; pgha monitoring export --at "+dir+" "+dir)
	page := strings.ReplaceAll(docs.Find("monitoring"), "/etc/prometheus/pgha", dir)
	for _, instructions := range []string{printed, page} {
		lines := regexp.MustCompile(`(rule_files: .*\n) *(scrape_config_files: .*\n)`).FindStringSubmatch(instructions)
		if lines == nil || !strings.Contains(instructions, "replace the key") {
			t.Fatalf("the instructions do not replace rule_files:\n%s", instructions)
		}
		config := strings.Replace(defaultFile(t, "/etc/prometheus/prometheus.yml"), "rule_files:\n", lines[1]+lines[2], 1)
		out := runScript(t, c, "n1", "root", "promtool check config "+putFile(t, c, "n1", "prometheus.yml", config))
		if !strings.Contains(out, dir+"/rules.yml") {
			t.Errorf("Prometheus does not read the rules: %s", out)
		}
	}
	_, example, _ := strings.Cut(page, "```yaml\n")
	example, _, _ = strings.Cut(example, "```")
	runScript(t, c, "n1", "root", "amtool check-config "+putFile(t, c, "n1", "alertmanager.yml", example))
}

func testNRPE(t *testing.T, c *clustertest.Cluster) {
	runScript(t, c, "n1", "root", `for dir in /etc/sudoers.d /etc/nagios/nrpe.d; do mount -t tmpfs -o mode=755 tmpfs $dir; done
		install -d -o nagios /run/nagios`)
	for path, text := range map[string]string{"/etc/sudoers.d/pgha-check": "NOPASSWD", "/etc/nagios/nrpe.d/pgha.cfg": "allowed_hosts"} {
		file := strings.ReplaceAll(fileBlock(t, c, "monitoring", text), "/usr/local/bin/pgha", bin)
		clustertest.Must(t, os.WriteFile(c.Host("n1").Path(path), []byte(file), 0o444))
	}
	startServer(t, c, "n1", "5666", "setpriv", "--pdeathsig", "KILL", "--reuid", "nagios", "--regid", "nagios", "--init-groups",
		"/usr/sbin/nrpe", "-c", "/etc/nagios/nrpe.cfg", "-f")
	c.AwaitHealthy(t)
	if out := runScript(t, c, toolsHost, "root", manual.Block(t, "monitoring", "check_nrpe")); !strings.Contains(out, "writable=1") {
		t.Errorf("the check has no performance data: %s", out)
	}
}

func testOuterHAProxy(t *testing.T, c *clustertest.Cluster) {
	config := defaultFile(t, "/etc/haproxy/haproxy.cfg") + fileBlock(t, c, "load-balancer", "listen pgha")
	runScript(t, c, toolsHost, "root", "mkdir -p /run/haproxy")
	// The master stays root, and so dies with the test. Its worker follows it.
	startServer(t, c, toolsHost, "5432", "haproxy", "-W", "-db", "-f", putFile(t, c, toolsHost, "haproxy.cfg", config))
	clustertest.AwaitTrue(t, "both nodes to pass the probe", func() bool {
		out, err := tryScript(t, c, toolsHost, "root", `python3 -c 'import socket
s = socket.socket(socket.AF_UNIX); s.connect("/run/haproxy/admin.sock"); s.send(b"show stat\n"); print(s.makefile().read())'`)
		return err == nil && strings.Count(out, ",L7OK,") == 2
	})
	pool, err := c.CA("n1")
	clustertest.Must(t, err)
	session, err := testbed.AppConfig(c.Lab, pool, c.Addr(toolsHost), 5432)
	clustertest.Must(t, err)
	session.TLSConfig.ServerName = c.Addr("n1") // the certificate lacks the load balancer's name

	ctx := clustertest.Within(t, clustertest.Timeout)
	for range 2 { // once through each node
		conn, err := pgx.ConnectConfig(ctx, session)
		clustertest.Must(t, err)
		_, err = conn.Exec(ctx, "CREATE TEMPORARY TABLE on_primary ()")
		clustertest.Must(t, errors.Join(err, conn.Close(ctx)))
	}
}
