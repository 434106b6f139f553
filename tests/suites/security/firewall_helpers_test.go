//go:build full

package security

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

const (
	sshPort          = 2222
	otherServicePort = 9100 // a service unrelated to pgha
)

// firewallSuite is a cluster whose hosts also run sshd and an unrelated service. It has three external hosts: "desk" (a manager's
// workstation), "probe" (a load balancer) and "stranger" (untrusted).
type firewallSuite struct {
	*clustertest.Cluster
	dir string
}

// ipv6Addr returns a host's address in the IPv6 network that prepare adds.
func (g *firewallSuite) ipv6Addr(host string) string {
	a := g.Host(host).Addr().As4()
	return fmt.Sprintf("fd00:123::%d", a[3])
}

// prepare adds the outside hosts and starts the other services on the nodes.
func (g *firewallSuite) prepare(t *testing.T) {
	t.Helper()
	g.dir = t.TempDir()
	ctx := clustertest.Within(t, clustertest.Timeout)
	if err := g.AddHosts(ctx, "desk", "probe", "stranger"); err != nil {
		t.Fatal(err)
	}
	for _, h := range []string{"n1", "n2", "witness", "desk", "probe", "stranger"} {
		g.run(t, h, "ip", "-6", "addr", "add", g.ipv6Addr(h)+"/64", "dev", "eth0", "nodad")
	}
	g.run(t, "n1", "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", g.path("key"))
	g.run(t, "n1", "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", g.path("host_key"))
	g.run(t, "n1", "cp", g.path("key.pub"), g.path("authorized_keys"))
	conf := fmt.Sprintf("Port %d\nHostKey %s\nAuthorizedKeysFile %s\nStrictModes no\nUsePAM no\nPidFile none\nPermitRootLogin prohibit-password\n",
		sshPort, g.path("host_key"), g.path("authorized_keys"))
	if err := os.WriteFile(g.path("sshd_config"), []byte(conf), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, h := range []string{"n1", "n2", "witness"} {
		g.startOtherServices(t, h)
	}
	// By default the entire lab network counts as clients. Allow only the writer.
	g.MustRun(t, "n1", "config", "set", "--yes", "clients=10.123.0.1/32", "probes="+g.Addr("probe"))
	g.waitPortBlocked(t, "stranger", g.Addr("witness"), 8432) // the command waits only for the data nodes
}

// startOtherServices starts sshd and the unrelated service on a host.
func (g *firewallSuite) startOtherServices(t *testing.T, host string) {
	t.Helper()
	g.run(t, host, "mkdir", "-p", "/run/sshd")
	g.startBackground(t, host, "/usr/sbin/sshd", "-D", "-e", "-f", g.path("sshd_config"))
	g.startBackground(t, host, "python3", "-m", "http.server", "--bind", "::", strconv.Itoa(otherServicePort), "--directory", "/run/sshd")
	for _, port := range []int{sshPort, otherServicePort} {
		g.waitFor(t, fmt.Sprintf("port %d of %s to open", port, host), func() error {
			return g.tryConnect(host, "127.0.0.1", port)
		})
	}
}

func (g *firewallSuite) startBackground(t *testing.T, host, path string, args ...string) {
	t.Helper()
	cmd := g.Host(host).Command(context.WithoutCancel(t.Context()), path, args...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { // closing the lab also kills the process
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
}

func (g *firewallSuite) path(name string) string { return filepath.Join(g.dir, name) }

func (g *firewallSuite) run(t *testing.T, host, path string, args ...string) string {
	t.Helper()
	out, err := g.Host(host).Run(clustertest.Within(t, clustertest.Timeout), path, args...)
	if err != nil {
		t.Fatalf("%s %s: %v", path, strings.Join(args, " "), err)
	}
	return out
}

func (g *firewallSuite) waitFor(t *testing.T, description string, f func() error) {
	t.Helper()
	if err := testbed.Until(clustertest.Within(t, clustertest.Timeout), description, f); err != nil {
		t.Fatal(err)
	}
}

func (g *firewallSuite) tryConnect(from, to string, port int) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	c, err := g.Host(from).Dial(ctx, "tcp", net.JoinHostPort(to, strconv.Itoa(port)))
	if err != nil {
		return err
	}
	return c.Close()
}

func (g *firewallSuite) waitPortOpen(t *testing.T, from, to string, port int) {
	t.Helper()
	g.waitFor(t, fmt.Sprintf("%s port %d to open to %s", to, port, from), func() error { return g.tryConnect(from, to, port) })
}

func (g *firewallSuite) waitPortBlocked(t *testing.T, from, to string, port int) {
	t.Helper()
	g.waitFor(t, fmt.Sprintf("%s port %d to shut to %s", to, port, from), func() error {
		if g.tryConnect(from, to, port) == nil {
			return errors.New("it is open")
		}
		return nil
	})
}

var openPortPattern = regexp.MustCompile(`(\d+)/open/tcp`)

// scanPorts returns the ports that nmap finds open. It scans the ports of pgha, sshd and the unrelated service, and some unused ports.
func (g *firewallSuite) scanPorts(t *testing.T, from, to string) string {
	t.Helper()
	args := []string{"-Pn", "-n", "-sS", "-T4", "--max-retries", "2", "-oG", "-",
		"-p", "1,22,80,443,2222,2379,2380,5432,5433,5442,8008,8404,8405,8432,9100,65535"}
	if strings.Contains(to, ":") {
		args = append(args, "-6")
	}
	var open []string
	for _, m := range openPortPattern.FindAllStringSubmatch(g.run(t, from, "nmap", append(args, to)...), -1) {
		open = append(open, m[1])
	}
	return strings.Join(open, " ")
}

func (g *firewallSuite) checkOpenPorts(t *testing.T, from, host, want string) {
	t.Helper()
	for _, to := range []string{g.Addr(host), g.ipv6Addr(host)} {
		if got := g.scanPorts(t, from, to); got != want {
			t.Errorf("a scan of %s (%s) from %s finds %q open, want %q", host, to, from, got, want)
		}
	}
}

// ssh runs a pgha command over SSH. Calls with the same connection name share an SSH connection.
func (g *firewallSuite) ssh(t *testing.T, from, to, connection string, args ...string) (string, error) {
	t.Helper()
	var quoted []string
	for _, a := range append([]string{bin}, args...) {
		quoted = append(quoted, "'"+a+"'")
	}
	options := []string{"-i", g.path("key"), "-p", strconv.Itoa(sshPort),
		"-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null",
		"-o", "LogLevel=ERROR", "-o", "BatchMode=yes", "-o", "ConnectTimeout=20", "-o", "ControlMaster=auto", "-o", "ControlPersist=120",
		"-o", "ControlPath=" + g.path("control-"+connection), "root@" + g.Addr(to), strings.Join(quoted, " ")}
	return g.Host(from).Run(clustertest.Within(t, clustertest.Timeout), "ssh", options...)
}

func (g *firewallSuite) mustSSH(t *testing.T, from, to, connection string, args ...string) string {
	t.Helper()
	out, err := g.ssh(t, from, to, connection, args...)
	if err != nil {
		t.Fatalf("pgha %s: %v", strings.Join(args, " "), err)
	}
	return out
}

func (g *firewallSuite) requireSSHError(t *testing.T, from, to, connection string, args []string, wantTexts ...string) {
	t.Helper()
	out, err := g.ssh(t, from, to, connection, args...)
	if err == nil {
		t.Fatalf("pgha %s was not refused: %s", strings.Join(args, " "), out)
	}
	for _, w := range wantTexts {
		if !strings.Contains(err.Error(), w) {
			t.Errorf("pgha %s does not say %q: %v", strings.Join(args, " "), w, err)
		}
	}
}

// firewallStates queries host for the firewall state of all nodes, keyed by node name.
func (g *firewallSuite) firewallStates(t *testing.T, host string) map[string]api.FirewallState {
	t.Helper()
	var v api.FirewallView
	if err := json.Unmarshal([]byte(g.MustRun(t, host, "firewall", "show", "--json")), &v); err != nil {
		t.Fatal(err)
	}
	out := map[string]api.FirewallState{}
	for _, s := range v.Nodes {
		out[s.Node] = s
	}
	return out
}

// awaitMode waits until the nodes enforce mode and have the given trial state.
func (g *firewallSuite) awaitMode(t *testing.T, observer, mode string, trial bool, nodes ...string) {
	t.Helper()
	g.waitFor(t, fmt.Sprintf("mode %s, on trial %t", mode, trial), func() error {
		states := g.firewallStates(t, observer)
		for _, name := range nodes {
			s, ok := states[name]
			if onTrial := s.Trial != nil && s.Trial.Here; !ok || s.Settings.Mode != mode || onTrial != trial || !s.InSync {
				return fmt.Errorf("%s: mode %q, on trial %t, in sync %t, answers %t", name, s.Settings.Mode, onTrial, s.InSync, ok)
			}
		}
		return nil
	})
}

// scrapeMetrics scrapes a node's API with its own certificate.
func (g *firewallSuite) scrapeMetrics(t *testing.T, host string) string {
	t.Helper()
	bundle := g.Host(host).Path("/var/lib/pgha/pki/node.pem")
	if host == "witness" {
		bundle = g.Host(host).Path("/var/lib/pgha/pki/witness.pem")
	}
	pem, err := os.ReadFile(bundle)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := tls.X509KeyPair(pem, pem)
	if err != nil {
		t.Fatal(err)
	}
	ca, err := os.ReadFile(g.Host(host).Path("/var/lib/pgha/pki/ca.crt"))
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(ca)
	client := &http.Client{Transport: &http.Transport{
		DialContext:       g.Host(host).Dial,
		TLSClientConfig:   &tls.Config{RootCAs: pool, Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12},
		DisableKeepAlives: true,
	}}
	req, err := http.NewRequestWithContext(clustertest.Within(t, clustertest.Timeout),
		http.MethodGet, "https://"+g.Addr(host)+":8432/metrics", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("scrape %s: %v %s: %s", host, err, resp.Status, body)
	}
	return string(body)
}

// metricValue returns a metric's value in a scrape, or -1 if the metric is missing.
func metricValue(t *testing.T, scraped, name string) float64 {
	t.Helper()
	for line := range strings.Lines(scraped) {
		if rest, ok := strings.CutPrefix(line, name+" "); ok {
			v, err := strconv.ParseFloat(strings.TrimSpace(rest), 64)
			if err != nil {
				t.Fatal(err)
			}
			return v
		}
	}
	return -1
}

func readKernelLog(t *testing.T) string {
	t.Helper()
	var out bytes.Buffer
	cmd := exec.CommandContext(clustertest.Within(t, clustertest.Timeout), "dmesg")
	cmd.Stdout = &out
	if err := cmd.Run(); err != nil {
		t.Fatalf("read the kernel's log: %v", err)
	}
	return out.String()
}
