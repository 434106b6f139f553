//go:build full && extended

package applications

import (
	"context"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/ui/doctor"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/externalca"
	"pgha/tests/kit/testbed"
)

func TestServerCertificate(t *testing.T) { onSharedCluster(t, testServerCertificate) }

func testServerCertificate(t *testing.T, c *clustertest.Cluster) {
	primary := c.AwaitHealthy(t).Leader
	replica := clustertest.OtherDataNode(primary)
	c.MustRun(t, "n1", "config", "set", "--yes", "direct_port=5434", "san+="+externalca.Name)
	session := c.Session(t, replica, 5432)

	t.Log("install, without the pooler")
	root := installServerCert(t, c, replica, 2048)
	awaitVerifyFull(t, c, root, "n1", "n2")
	if out := c.MustRun(t, replica, "db", "url", testbed.AppDatabase); !strings.Contains(out, "@"+externalca.Name+":5432/") {
		t.Errorf("the connection strings lack the certificate's name: %s", out)
	}

	t.Log("renew, with the pooler")
	c.MustRun(t, "n1", "config", "set", "--yes", "pooler=transaction")
	awaitSuccess(t, "the pooler's login", func(context.Context) error {
		_, err := os.Stat(c.Host(replica).Path(filepath.Join(config.DefaultPaths().PoolerDir(), "proven")))
		return err
	})
	root = installServerCert(t, c, primary, 0)
	awaitVerifyFull(t, c, root, "n1", "n2")
	clustertest.Must(t, session.Ping(clustertest.Within(t, clustertest.Timeout)))

	t.Log("run a drill")
	c.AwaitHealthy(t)
	c.MustRun(t, replica, "drill", "--yes")
	primary, replica = replica, primary

	t.Log("fail over, and renew while the former primary is down")
	c.AwaitHealthy(t)
	clustertest.Must(t, c.PowerOff(primary))
	awaitVerifyFull(t, c, root, replica)
	root = installServerCert(t, c, replica, 0)
	clustertest.Must(t, c.PowerOn(clustertest.Within(t, clustertest.Timeout), primary))
	c.AwaitHealthy(t)
	awaitVerifyFull(t, c, root, "n1", "n2")

	t.Log("return to pgha's certificate five minutes before the expiry")
	installServerCert(t, c, replica, 0, func(cert *x509.Certificate) { cert.NotAfter = time.Now().Add(5*time.Minute + 15*time.Second) })
	c.AwaitCondition(t, replica, api.CodeCertificateExpiring)
	c.AwaitFinding(t, replica, "certificates", doctor.Warning, "server certificate")
	root = clustertest.PKI(c.Bed, "n1").CAPath()
	awaitVerifyFull(t, c, root, "n1", "n2")
	now := c.Query(t, primary, "SELECT now()")
	c.Query(t, primary, "SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
	awaitSuccess(t, "a new replication session", func(context.Context) error {
		if c.Query(t, primary, "SELECT 1 FROM pg_stat_replication WHERE state = 'streaming' AND backend_start > '"+now+"'") == "" {
			return os.ErrNotExist
		}
		return nil
	})

	t.Log("remove")
	installServerCert(t, c, primary, 0)
	c.MustRun(t, primary, "cert", "remove", "--yes")
	awaitVerifyFull(t, c, root, "n1", "n2")
	c.MustRun(t, "n1", "config", "set", "--yes", "pooler=off", "direct_port=off", "san-="+externalca.Name)
}

// installServerCert installs a certificate from a new CA, so that a client can tell it from the previous one. It returns the root's file.
func installServerCert(t *testing.T, c *clustertest.Cluster, host string, rsaBits int, changes ...func(*x509.Certificate)) string {
	t.Helper()
	const file = "/var/lib/pgha/company.pem"
	root, rootFile := externalca.Cert{}.CA(t, "root"), filepath.Join(t.TempDir(), "root.crt")
	issuer := root.CA(t, "issuer")
	leaf := issuer.Server(t, rsaBits, changes...)
	clustertest.Must(t, os.WriteFile(rootFile, []byte(root.PEM), 0o600))
	clustertest.Must(t, os.WriteFile(c.Host(host).Path(file), []byte(leaf.PEM+issuer.PEM+leaf.KeyPEM), 0o600))
	c.MustRun(t, host, "cert", "install", "--yes", file)
	clustertest.Must(t, os.Remove(c.Host(host).Path(file)))
	return rootFile
}

// awaitVerifyFull waits until psql, trusting only root, can log in on every client port of the hosts.
func awaitVerifyFull(t *testing.T, c *clustertest.Cluster, root string, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		for _, port := range []int{5434, 5433, 5432} {
			target := fmt.Sprintf("host=%s hostaddr=%s port=%d sslmode=verify-full sslrootcert=%s connect_timeout=10 dbname=%s user=%s",
				externalca.Name, c.Addr(host), port, root, testbed.AppDatabase, testbed.AppUser)
			awaitSuccess(t, target, func(ctx context.Context) error {
				psql := c.Lab.Command(ctx, "psql", target+" password="+testbed.AppPassword, "-Xc", "SELECT")
				if out, err := psql.CombinedOutput(); err != nil {
					return fmt.Errorf("%w: %s", err, out)
				}
				return nil
			})
		}
	}
}

func awaitSuccess(t *testing.T, desc string, try func(context.Context) error) {
	t.Helper()
	ctx := clustertest.Within(t, clustertest.Timeout)
	clustertest.Must(t, testbed.Until(ctx, desc, func() error { return try(ctx) }))
}
