//go:build full

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/lab/testbed"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/tests/clustertest"
)

// night is what somebody has who is woken: pgha status and pgha doctor on a node,
// the page, and the alert that has woken him. Prometheus is a real one, which does
// not wait before it alerts.
type night struct {
	*trio
	web      *http.Client // as a browser, and to ask Prometheus
	password string
}

// trouble is something that goes wrong at night.
type trouble struct {
	name string
	// cause does it, on the host from which one looks, and returns what names it and
	// the command that mends it.
	cause func(*night, *testing.T) clue
}

type clue struct {
	words   []string // that name the cause, wherever one looks
	command string   // that mends it
	on      string   // where it is to be run
	alert   string   // its name
}

var troubles = []trouble{
	{"certificate expires", (*night).certificateEnds},
	{"witness down", (*night).witnessDown},
	{"unused replication slot", (*night).slotForgotten},
	{"wrong hba rule", (*night).everybodyRefused},
	{"disk full of old data", (*night).diskFullOfOldData},
}

// atNight: whichever of its windows one looks through, pgha names what is wrong and
// the command that mends it, and that command mends it.
func (c *trio) atNight(t *testing.T) {
	var n *night
	c.Setup(t, func(t *testing.T) { n = c.wake(t) })
	for _, x := range troubles {
		c.scenario(t, x.name, func(t *testing.T) {
			n.AwaitHealthy(t)
			k := x.cause(n, t)
			n.sees(t, k)
			n.mend(t, k)
			n.AwaitHealthy(t)
			n.quiet(t, k)
		})
	}
}

// wake makes the password and starts Prometheus with what pgha has for it.
func (c *trio) wake(t *testing.T) *night {
	t.Helper()
	ctx := within(t, trioWait)
	n := &night{trio: c, web: c.scraper(t).http}
	var a api.CredentialAnswer
	out, err := c.Pgha(ctx, "n1", "admin-password", "--json")
	if err == nil {
		err = json.Unmarshal([]byte(out), &a)
	}
	if err != nil {
		t.Fatal(err)
	}
	n.password = a.Secret

	dir := t.TempDir()
	if _, err := c.Pgha(ctx, "n1", "monitoring", "export", "--at", dir, "/root/monitoring"); err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob(c.Host("n1").Path("/root/monitoring") + "/*")
	if err != nil || len(files) < 4 {
		t.Fatalf("%d files for Prometheus, %v", len(files), err)
	}
	config := "global: {evaluation_interval: 2s}\nrule_files: [" + dir + "/rules.yml]\n"
	for _, f := range files {
		data, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		text := string(data)
		switch name := filepath.Base(f); {
		case name == "rules.yml": // nobody waits at night for the sake of a test
			text = regexp.MustCompile(`(?m)^ +for: .*\n`).ReplaceAllString(text, "")
		case strings.HasPrefix(name, "scrape-"):
			config += strings.NewReplacer("scrape_interval: 15s", "scrape_interval: 2s", "scrape_timeout: 10s", "scrape_timeout: 2s").Replace(text)
		}
		if err := os.WriteFile(filepath.Join(dir, filepath.Base(f)), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "prometheus.yml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := c.Lab.Command(context.WithoutCancel(t.Context()), "prometheus", "--config.file="+dir+"/prometheus.yml", "--storage.tsdb.path="+dir+"/data",
		"--web.listen-address="+prometheus, "--log.level=warn")
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		_ = log.Close()
		if said, err := os.ReadFile(log.Name()); t.Failed() && err == nil {
			t.Logf("Prometheus:\n%s", said)
		}
	})
	err = testbed.Until(ctx, "Prometheus to know the cluster", func() error {
		var up struct {
			Data struct{ Result []any }
		}
		if err := n.get(ctx, "http://"+prometheus+`/api/v1/query?query=up{job="pgha"}==1`, &up); err != nil {
			return err
		}
		if len(up.Data.Result) != len(trioHosts) {
			return fmt.Errorf("%d nodes are up for it", len(up.Data.Result))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

const prometheus = "10.123.0.1:9090"

// get decodes an answer as JSON, or gives its text.
func (n *night) get(ctx context.Context, url string, into any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.ReplaceAll(url, `"`, "%22"), nil)
	if err != nil {
		return err
	}
	if strings.HasPrefix(url, "https") {
		req.SetBasicAuth(cluster.AdminUser, n.password)
	}
	resp, err := n.web.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s %.300s (%w)", url, resp.Status, data, err)
	}
	if text, ok := into.(*string); ok {
		*text = string(data)
		return nil
	}
	return json.Unmarshal(data, into)
}

var tags = regexp.MustCompile(`<[^>]*>`)

// sees waits until all that there is to look at names the cause and the command.
func (n *night) sees(t *testing.T, k clue) {
	t.Helper()
	windows := map[string]func(context.Context) (string, error){
		"pgha status": func(ctx context.Context) (string, error) { return n.Pgha(ctx, "n1", "status") },
		"the page": func(ctx context.Context) (text string, err error) {
			err = n.get(ctx, "https://"+n.Addr("n1")+":8432/", &text)
			return html.UnescapeString(tags.ReplaceAllString(text, "")), err
		},
		"pgha doctor": func(ctx context.Context) (string, error) { return n.doctor(ctx) },
	}
	for name, look := range windows {
		err := testbed.Until(within(t, trioWait), name+" to name what is wrong", func() error {
			text, err := look(t.Context())
			var exit *exec.ExitError
			if err != nil && !errors.As(err, &exit) { // that something is wrong is an exit status too
				return err
			}
			return says(text, append([]string{k.command}, k.words...))
		})
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	err := testbed.Until(within(t, trioWait), "the alert "+k.alert, func() error {
		text, err := n.alerts(t.Context(), k.alert)
		if err != nil {
			return err
		}
		return says(text, []string{k.command})
	})
	if err != nil {
		t.Error(err)
	}
}

// says looks for words in a text, however it is broken into lines.
func says(text string, words []string) error {
	flat := strings.Join(strings.Fields(text), " ")
	for _, w := range words {
		if !strings.Contains(flat, w) {
			return fmt.Errorf("%q is not in it:\n%s", w, text)
		}
	}
	return nil
}

func (n *night) doctor(ctx context.Context) (string, error) {
	out, err := n.Host("n1").Command(ctx, bin, "doctor").CombinedOutput()
	return string(out), err
}

// alerts returns what the alerts of a name tell.
func (n *night) alerts(ctx context.Context, name string) (string, error) {
	var a struct {
		Data struct {
			Alerts []struct {
				Labels, Annotations map[string]string
				State               string
			}
		}
	}
	if err := n.get(ctx, "http://"+prometheus+"/api/v1/alerts", &a); err != nil {
		return "", err
	}
	var out, others []string
	for _, x := range a.Data.Alerts {
		if x.Labels["alertname"] != name {
			others = append(others, x.Labels["alertname"])
			continue
		}
		out = append(out, x.Annotations["summary"], x.Annotations["description"], x.Annotations["action"])
	}
	if len(out) == 0 {
		return "", fmt.Errorf("%s is silent; there are %v", name, others)
	}
	return strings.Join(out, "\n"), nil
}

// mend runs the command as it was printed, but that nobody is there to be asked. No
// systemd runs on these hosts: what its command would do is done for it.
func (n *night) mend(t *testing.T, k clue) {
	t.Helper()
	if k.command == "systemctl start pgha" {
		if err := n.Run(within(t, trioWait), k.on); err != nil {
			t.Fatal(err)
		}
		return
	}
	out, err := n.Host(k.on).Command(within(t, trioWait), "bash", "-c", `pgha() { "`+bin+`" "$@"; }; `+strings.Replace(k.command, "pgha config set", "pgha config set --yes", 1)).CombinedOutput()
	if err != nil {
		t.Fatalf("%s on %s: %v: %s", k.command, k.on, err, out)
	}
}

// quiet waits until nothing tells of it any more.
func (n *night) quiet(t *testing.T, k clue) {
	t.Helper()
	err := testbed.Until(within(t, trioWait), k.alert+" to end", func() error {
		if text, err := n.alerts(t.Context(), k.alert); err == nil {
			return errors.New(text)
		}
		text, err := n.doctor(t.Context())
		if says(text, []string{k.command}) == nil {
			return fmt.Errorf("pgha doctor still has it: %s (%w)", text, err)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// certificateEnds gives n2 a certificate that ends in ten days, as if renewals had
// failed for weeks.
func (n *night) certificateEnds(t *testing.T) clue {
	dir := clustertest.PKI(n.Bed, "n2")
	b, err := dir.Bundle(pki.RoleNode)
	if err != nil {
		t.Fatal(err)
	}
	id, err := pki.IdentityOf(b.Leaf)
	if err != nil {
		t.Fatal(err)
	}
	spec := pki.LeafSpec{Identity: id, CommonName: b.Leaf.Subject.CommonName, DNSNames: b.Leaf.DNSNames, Lifetime: 10 * 24 * time.Hour}
	for _, ip := range b.Leaf.IPAddresses {
		if a, ok := netip.AddrFromSlice(ip); ok {
			spec.IPs = append(spec.IPs, a.Unmap())
		}
	}
	key, csr, err := pki.NewKeyAndCSR(spec.CommonName)
	if err == nil {
		b.KeyPEM = key
		b.CertPEM, err = clustertest.LoadCA(t, n.Bed, "n2").Sign(csr, spec, time.Now())
	}
	if err == nil {
		err = dir.WriteBundle(pki.RoleNode, b)
	}
	if err != nil {
		t.Fatal(err)
	}
	return clue{words: []string{"certificate", "n2"}, command: "pgha cert renew n2", on: "n1", alert: "PghaCertificateExpires"}
}

func (n *night) witnessDown(t *testing.T) clue {
	if err := n.Kill("witness"); err != nil {
		t.Fatal(err)
	}
	return clue{words: []string{"witness"}, command: "systemctl start pgha", on: "witness", alert: "PghaNodeDown"}
}

// slotForgotten leaves the slot of a backup tool that is no more, and writes.
func (n *night) slotForgotten(t *testing.T) clue {
	leader := n.state(t).leader
	for _, sql := range []string{
		"SELECT pg_create_physical_replication_slot('old_backup', true)",
		"SELECT count(pg_logical_emit_message(true, 'fill', repeat('x', 1000000))) FROM generate_series(1, 300)",
	} {
		if _, err := n.Pgha(within(t, trioWait), leader, "psql", "-X", "-q", "-c", sql); err != nil {
			t.Fatal(err)
		}
	}
	return clue{
		words: []string{"old_backup", "WAL"}, on: leader, alert: "PghaSlotRetainsWal",
		command: "pgha psql --node " + leader + ` -c "SELECT pg_drop_replication_slot('old_backup')"`,
	}
}

// everybodyRefused shuts out a network from which nobody should come, and forgets that
// all clients come through the nodes, which are in it.
func (n *night) everybodyRefused(t *testing.T) clue {
	const rule = "hostssl all all 10.123.0.0/24 reject"
	if _, err := n.Pgha(within(t, trioWait), "n1", "config", "set", "--yes", "hba+="+rule); err != nil {
		t.Fatal(err)
	}
	return clue{words: []string{"refuses all clients"}, command: "pgha config set 'hba-=" + rule + "'", on: "n1", alert: "PghaClientsRefused"}
}

// diskFullOfOldData fills the leader's disk by data that a new copy has replaced, which
// nobody has deleted. pgha moves the primary away, and the disk is full all the same.
func (n *night) diskFullOfOldData(t *testing.T) clue {
	leader := n.state(t).leader
	old := "/var/lib/pgha/postgres/15/data.aside-20260101T000000"
	fill := func(file string) {
		// Without its old WAL, which would make room later on.
		if _, err := n.Pgha(within(t, trioWait), leader, "psql", "--node", leader, "-X", "-q", "-c", "CHECKPOINT"); err != nil {
			t.Fatal(err)
		}
		script := fmt.Sprintf(`mkdir -p %[1]s && cd %[1]s && much=$(($(df --output=avail -B1 . | tail -1) - 40000000)) && { [ $much -le 0 ] || fallocate -l $much %[2]s; }`, old, file)
		if out, err := n.Host(leader).Command(within(t, trioWait), "sh", "-c", script).CombinedOutput(); err != nil {
			t.Fatalf("fill the disk of %s: %v: %s", leader, err, out)
		}
	}
	fill("16384")
	next := replicaOf(api.Status{Leader: leader})
	n.AwaitStatus(t, "witness", next+" to lead", func(s api.Status) bool {
		return s.Leader == next && trioMember(t, s, leader).Postgres == "replica"
	})
	fill("16385")
	return clue{words: []string{leader, "disk"}, command: "rm -r " + old, on: leader, alert: "PghaDiskFull"}
}
