//go:build full && extended

package backups

import (
	"crypto/x509"
	"encoding/pem"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/objectstore"
	"pgha/tests/kit/testbed"
)

const (
	minioAddress  = "127.0.0.1:9000"
	minioEndpoint = "localhost:9000" // the name in the certificate
	minioSecret   = "test-secret"    // of the users admin and node
)

// minioServer is a real S3 server. It and its clients run on a test host, which has no route to the outside.
type minioServer struct {
	host          *lab.Host
	programs, dir string
}

func startMinIO(t *testing.T, host *lab.Host) minioServer {
	t.Helper()
	install := exec.CommandContext(t.Context(), "../../tools/minio.sh")
	install.Stderr = os.Stderr
	programs, err := install.Output()
	clustertest.Must(t, err)
	s := minioServer{host: host, programs: strings.TrimSpace(string(programs)), dir: clustertest.RepositoryDir(t)}

	cert, authority := objectstore.SelfSignedCert(t)
	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	clustertest.Must(t, err)
	s.writeFile(t, "public.crt", authority)
	s.writeFile(t, "private.key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))

	server := s.command(t, "minio", "server", "--quiet", "--address", minioAddress, "--certs-dir", s.dir, filepath.Join(s.dir, "data"))
	server.Stdout, server.Stderr = os.Stderr, os.Stderr
	clustertest.Must(t, server.Start())
	t.Cleanup(func() {
		clustertest.Must(t, host.PowerOff())
		_ = server.Wait() // it was killed
	})
	clustertest.Must(t, testbed.Until(timeoutCtx(t, waitTimeout), "MinIO", func() error {
		_, err := s.run(t, "mc", "ls", "admin")
		return err
	}))
	return s
}

func (s minioServer) caFile() string { return filepath.Join(s.dir, "public.crt") }

func (s minioServer) writeFile(t *testing.T, name, text string) string {
	t.Helper()
	file := filepath.Join(s.dir, name)
	clustertest.Must(t, os.MkdirAll(filepath.Dir(file), 0o755))
	clustertest.Must(t, os.WriteFile(file, []byte(text), 0o644))
	return file
}

// command prepares minio, mc or rclone. mc has an alias for each user, and rclone has the remote "node".
func (s minioServer) command(t *testing.T, program string, args ...string) *exec.Cmd {
	t.Helper()
	return s.host.Command(t.Context(), "env", append([]string{
		"--ignore-environment", "HOME=" + s.dir, "PATH=/usr/bin", "SSL_CERT_FILE=" + s.caFile(),
		"MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_ROOT_USER=admin", "MINIO_ROOT_PASSWORD=" + minioSecret,
		"MC_HOST_admin=https://admin:" + minioSecret + "@" + minioEndpoint,
		"MC_HOST_node=https://node:" + minioSecret + "@" + minioEndpoint,
		"RCLONE_CONFIG_NODE_TYPE=s3", "RCLONE_S3_PROVIDER=Minio", "RCLONE_S3_ENDPOINT=https://" + minioEndpoint,
		"RCLONE_S3_ACCESS_KEY_ID=node", "RCLONE_S3_SECRET_ACCESS_KEY=" + minioSecret,
		filepath.Join(s.programs, program),
	}, args...)...)
}

func (s minioServer) run(t *testing.T, program string, args ...string) (string, error) {
	t.Helper()
	return s.host.Output(s.command(t, program, args...))
}

// mc runs MinIO's client, which must succeed.
func (s minioServer) mc(t *testing.T, args ...string) string {
	t.Helper()
	out, err := s.run(t, "mc", args...)
	clustertest.Must(t, err)
	return out
}

// serveOn makes the server reachable on the loopback interface of another host.
func (s minioServer) serveOn(t *testing.T, host *lab.Host) {
	t.Helper()
	for _, address := range []string{minioAddress, "[::1]:9000"} {
		var l net.Listener
		clustertest.Must(t, host.InNetwork(func() (err error) {
			l, err = (&net.ListenConfig{}).Listen(t.Context(), "tcp", address)
			return err
		}))
		t.Cleanup(func() { _ = l.Close() })
		go func() {
			for client, err := l.Accept(); err == nil; client, err = l.Accept() {
				server, err := s.host.Dial(t.Context(), "tcp", minioAddress)
				if err != nil {
					_ = client.Close()
					continue
				}
				go forward(client, server)
				go forward(server, client)
			}
		}()
	}
}

func forward(to, from net.Conn) {
	_, _ = io.Copy(to, from)
	_ = to.Close()
}
