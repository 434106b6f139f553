//go:build full

package bootstrap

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
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// alertEnv provides the tools of an on-call operator: pgha status, pgha doctor, the web page and alerts. It uses a real
// Prometheus, configured to fire without delay.
type alertEnv struct {
	*threeNodeCluster
	web      *http.Client // for the web page and Prometheus
	password string
}

// incident is a fault that must alert the operator.
type incident struct {
	name string
	// inject causes the fault and returns the expected diagnosis.
	inject func(*alertEnv, *testing.T) diagnosis
}

type diagnosis struct {
	keywords []string // identify the cause in every report
	remedy   string   // command that repairs the fault
	host     string   // where to run remedy
	alert    string   // alert name
}

var incidents = []incident{
	{"certificate expires", (*alertEnv).installExpiringCert},
	{"witness down", (*alertEnv).killWitness},
	{"unused replication slot", (*alertEnv).abandonSlot},
	{"wrong hba rule", (*alertEnv).rejectAllClients},
	{"disk full of old data", (*alertEnv).fillDiskWithOldData},
}

// testAlerts checks for each incident that every tool reports the cause and a remedy, and that the remedy works.
func (c *threeNodeCluster) testAlerts(t *testing.T) {
	var n *alertEnv
	c.Setup(t, func(t *testing.T) { n = c.startMonitoring(t) })
	for _, x := range incidents {
		c.scenario(t, x.name, func(t *testing.T) {
			n.AwaitHealthy(t)
			diag := x.inject(n, t)
			n.awaitDiagnosis(t, diag)
			n.applyRemedy(t, diag)
			n.AwaitHealthy(t)
			n.awaitResolved(t, diag)
		})
	}
}

// startMonitoring creates the admin password and starts Prometheus with pgha's exported configuration.
func (c *threeNodeCluster) startMonitoring(t *testing.T) *alertEnv {
	t.Helper()
	ctx := timeoutCtx(t, stepTimeout)
	n := &alertEnv{threeNodeCluster: c, web: c.newScraper(t).http}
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
		case name == "rules.yml": // make alerts fire immediately
			text = regexp.MustCompile(`(?m)^ +for: .*\n`).ReplaceAllString(text, "")
		case strings.HasPrefix(name, "scrape-"):
			config += strings.NewReplacer("scrape_interval: 15s", "scrape_interval: 2s",
				"scrape_timeout: 10s", "scrape_timeout: 2s").Replace(text)
		}
		if err := os.WriteFile(filepath.Join(dir, filepath.Base(f)), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "prometheus.yml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := c.Lab.Command(context.WithoutCancel(t.Context()), "prometheus", "--config.file="+dir+"/prometheus.yml",
		"--storage.tsdb.path="+dir+"/data",
		"--web.listen-address="+prometheusAddr, "--log.level=warn")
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
		if output, err := os.ReadFile(log.Name()); t.Failed() && err == nil {
			t.Logf("Prometheus:\n%s", output)
		}
	})
	err = testbed.Until(ctx, "Prometheus to know the cluster", func() error {
		var up struct {
			Data struct{ Result []any }
		}
		if err := n.get(ctx, "http://"+prometheusAddr+`/api/v1/query?query=up{job="pgha"}==1`, &up); err != nil {
			return err
		}
		if len(up.Data.Result) != len(clusterHosts) {
			return fmt.Errorf("%d nodes are up for it", len(up.Data.Result))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

const prometheusAddr = "10.123.0.1:9090"

// get fetches url and decodes the body as JSON, or stores it verbatim if dest is a *string.
func (e *alertEnv) get(ctx context.Context, url string, dest any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.ReplaceAll(url, `"`, "%22"), nil)
	if err != nil {
		return err
	}
	if strings.HasPrefix(url, "https") {
		req.SetBasicAuth(cluster.AdminUser, e.password)
	}
	resp, err := e.web.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s %.300s (%w)", url, resp.Status, data, err)
	}
	if text, ok := dest.(*string); ok {
		*text = string(data)
		return nil
	}
	return json.Unmarshal(data, dest)
}

var htmlTagRE = regexp.MustCompile(`<[^>]*>`)

// awaitDiagnosis waits until status, doctor and the web page show the cause and the remedy, and the alert shows the remedy.
func (e *alertEnv) awaitDiagnosis(t *testing.T, diag diagnosis) {
	t.Helper()
	sources := map[string]func(context.Context) (string, error){
		"pgha status": func(ctx context.Context) (string, error) { return e.Pgha(ctx, "n1", "status") },
		"the page": func(ctx context.Context) (text string, err error) {
			err = e.get(ctx, "https://"+e.Addr("n1")+":8432/", &text)
			return html.UnescapeString(htmlTagRE.ReplaceAllString(text, "")), err
		},
		"pgha doctor": func(ctx context.Context) (string, error) { return e.runDoctor(ctx) },
	}
	for name, read := range sources {
		err := testbed.Until(timeoutCtx(t, stepTimeout), name+" to name what is wrong", func() error {
			text, err := read(t.Context())
			var exit *exec.ExitError
			if err != nil && !errors.As(err, &exit) { // a nonzero exit code is expected
				return err
			}
			return containsAll(text, append([]string{diag.remedy}, diag.keywords...))
		})
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	err := testbed.Until(timeoutCtx(t, stepTimeout), "the alert "+diag.alert, func() error {
		text, err := e.alertAnnotations(t.Context(), diag.alert)
		if err != nil {
			return err
		}
		return containsAll(text, []string{diag.remedy})
	})
	if err != nil {
		t.Error(err)
	}
}

// containsAll returns an error unless text contains all words, ignoring line wrapping.
func containsAll(text string, words []string) error {
	flat := strings.Join(strings.Fields(text), " ")
	for _, w := range words {
		if !strings.Contains(flat, w) {
			return fmt.Errorf("%q is not in it:\n%s", w, text)
		}
	}
	return nil
}

func (e *alertEnv) runDoctor(ctx context.Context) (string, error) {
	out, err := e.Host("n1").Command(ctx, bin, "doctor").CombinedOutput()
	findings, _, _ := strings.Cut(string(out), "Checklist for production") // its commands are no remedies
	return findings, err
}

func (e *alertEnv) alertAnnotations(ctx context.Context, name string) (string, error) {
	var a struct {
		Data struct {
			Alerts []struct {
				Labels, Annotations map[string]string
				State               string
			}
		}
	}
	if err := e.get(ctx, "http://"+prometheusAddr+"/api/v1/alerts", &a); err != nil {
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

// applyRemedy runs the remedy as printed, but without a confirmation prompt. Status on a stopped node says to start pgha, and
// the hosts have no systemd, so that is emulated.
func (e *alertEnv) applyRemedy(t *testing.T, diag diagnosis) {
	t.Helper()
	if diag.remedy == "pgha status" {
		if err := e.Run(timeoutCtx(t, stepTimeout), diag.host); err != nil {
			t.Fatal(err)
		}
		return
	}
	out, err := e.Host(diag.host).Command(timeoutCtx(t, stepTimeout), "bash", "-c",
		`pgha() { "`+bin+`" "$@"; }; `+strings.Replace(diag.remedy, "pgha config set", "pgha config set --yes", 1)).CombinedOutput()
	if err != nil {
		t.Fatalf("%s on %s: %v: %s", diag.remedy, diag.host, err, out)
	}
}

// awaitResolved waits until the alert and doctor's finding have cleared.
func (e *alertEnv) awaitResolved(t *testing.T, diag diagnosis) {
	t.Helper()
	err := testbed.Until(timeoutCtx(t, stepTimeout), diag.alert+" to end", func() error {
		if text, err := e.alertAnnotations(t.Context(), diag.alert); err == nil {
			return errors.New(text)
		}
		text, err := e.runDoctor(t.Context())
		if containsAll(text, []string{diag.remedy}) == nil {
			return fmt.Errorf("pgha doctor still has it: %s (%w)", text, err)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// installExpiringCert gives n2 a certificate that expires in ten days, as if renewals had failed for weeks.
func (e *alertEnv) installExpiringCert(t *testing.T) diagnosis {
	dir := clustertest.PKI(e.Bed, "n2")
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
		b.CertPEM, err = clustertest.LoadCA(t, e.Bed, "n2").Sign(csr, spec, time.Now())
	}
	if err == nil {
		err = dir.WriteBundle(pki.RoleNode, b)
	}
	if err != nil {
		t.Fatal(err)
	}
	return diagnosis{keywords: []string{"certificate", "n2"}, remedy: "pgha cert renew n2", host: "n1", alert: "PghaCertificateExpires"}
}

func (e *alertEnv) killWitness(t *testing.T) diagnosis {
	if err := e.Kill("witness"); err != nil {
		t.Fatal(err)
	}
	return diagnosis{keywords: []string{"witness"}, remedy: "pgha status", host: "witness", alert: "PghaNodeDown"}
}

// abandonSlot creates an unused slot, as a retired backup tool would leave behind, and generates WAL.
func (e *alertEnv) abandonSlot(t *testing.T) diagnosis {
	leader := e.state(t).leader
	for _, sql := range []string{
		"SELECT pg_create_physical_replication_slot('old_backup', true)",
		"SELECT count(pg_logical_emit_message(true, 'fill', repeat('x', 1000000))) FROM generate_series(1, 300)",
	} {
		if _, err := e.Pgha(timeoutCtx(t, stepTimeout), leader, "psql", "-X", "-q", "-c", sql); err != nil {
			t.Fatal(err)
		}
	}
	return diagnosis{
		keywords: []string{"old_backup", "WAL"}, host: leader, alert: "PghaSlotRetainsWal",
		remedy: "pgha psql --node " + leader + ` -c "SELECT pg_drop_replication_slot('old_backup')"`,
	}
}

// rejectAllClients adds an hba rule that rejects the nodes' own network. That blocks all clients, because they connect through the nodes.
func (e *alertEnv) rejectAllClients(t *testing.T) diagnosis {
	const rule = "hostssl all all 10.123.0.0/24 reject"
	if _, err := e.Pgha(timeoutCtx(t, stepTimeout), "n1", "config", "set", "--yes", "hba+="+rule); err != nil {
		t.Fatal(err)
	}
	return diagnosis{keywords: []string{"refuses all clients"}, remedy: "pgha config set 'hba-=" + rule + "'",
		host: "n1", alert: "PghaClientsRefused"}
}

// fillDiskWithOldData fills the primary's disk with a data directory that was moved aside and never deleted. pgha switches over,
// but the disk stays full.
func (e *alertEnv) fillDiskWithOldData(t *testing.T) diagnosis {
	leader := e.state(t).leader
	old := clustertest.DataDir + ".aside-20260101T000000"
	fill := func(file string) {
		// Remove old WAL first, or its removal would free space later.
		if _, err := e.Pgha(timeoutCtx(t, stepTimeout), leader, "psql", "--node", leader, "-X", "-q", "-c", "CHECKPOINT"); err != nil {
			t.Fatal(err)
		}
		script := fmt.Sprintf(`mkdir -p %[1]s && cd %[1]s && much=$(($(df --output=avail -B1 . | tail -1) - 40000000)) && { [ $much -le 0 ] || fallocate -l $much %[2]s; }`, old, file)
		if out, err := e.Host(leader).Command(timeoutCtx(t, stepTimeout), "sh", "-c", script).CombinedOutput(); err != nil {
			t.Fatalf("fill the disk of %s: %v: %s", leader, err, out)
		}
	}
	fill("16384")
	next := replicaOf(api.Status{Leader: leader})
	e.AwaitStatus(t, "witness", next+" to lead", func(s api.Status) bool {
		return s.Leader == next && mustFindMember(t, s, leader).Postgres == "replica"
	})
	fill("16385")
	return diagnosis{keywords: []string{leader, "disk"}, remedy: "rm -r " + old, host: leader, alert: "PghaDiskFull"}
}
