//go:build full && extended

package notify

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

const targetSecret = "k7-target-secret"

// smtpServer runs Debian's aiosmtpd with a mandatory login, STARTTLS on port 587 and implicit TLS on 465.
const smtpServer = `
import signal, ssl, sys
from aiosmtpd.controller import Controller
from aiosmtpd.handlers import Mailbox
address, folder, password = sys.argv[1:]
tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
tls.load_cert_chain(folder + "/cert", folder + "/key")
def check_login(mechanism: str, user: bytes, given: bytes) -> bool:
    return (user, given) == (b"db", password.encode())
common = dict(hostname=address, server_hostname="receiver", ready_timeout=60, auth_required=True, auth_callback=check_login)
Controller(Mailbox(folder + "/mail"), port=465, ssl_context=tls, auth_require_tls=False, **common).start()
Controller(Mailbox(folder + "/mail"), port=587, tls_context=tls, require_starttls=True, **common).start()
signal.pause()
`

// notifyCluster is a cluster with a further host that receives its notifications.
type notifyCluster struct {
	*clustertest.Cluster
	dir string

	mu       sync.Mutex
	bodies   map[string][]string // by target
	repaired bool                // the target "broken" no longer answers 500
}

func newNotifyCluster(t *testing.T) *notifyCluster {
	return withReceiver(t, clustertest.New(t, bin, "--profile", "steady"))
}

func withReceiver(t *testing.T, c *clustertest.Cluster) *notifyCluster {
	r := &notifyCluster{Cluster: c, dir: t.TempDir(), bodies: map[string][]string{}}
	clustertest.Must(t, r.AddHosts(t.Context(), "receiver"))
	var l net.Listener
	clustertest.Must(t, r.Host("receiver").InNetwork(func() (err error) {
		l, err = (&net.ListenConfig{}).Listen(t.Context(), "tcp", r.Addr("receiver")+":80")
		return err
	}))
	server := &http.Server{Handler: http.HandlerFunc(r.receive), ReadHeaderTimeout: clustertest.Timeout}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	return r
}

func (r *notifyCluster) receive(w http.ResponseWriter, req *http.Request) {
	body, _ := io.ReadAll(req.Body)
	target := filepath.Base(req.URL.Path)
	if target == "silent" {
		<-req.Context().Done()
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if target == "broken" && !r.repaired {
		http.Error(w, req.URL.Path, http.StatusInternalServerError)
		return
	}
	r.bodies[target] = append(r.bodies[target], req.Method+" "+string(body))
}

func (r *notifyCluster) file(t *testing.T, name, text string) string {
	path := filepath.Join(r.dir, name)
	clustertest.Must(t, os.WriteFile(path, []byte(text+"\r\n"), 0o600))
	return path
}

func (r *notifyCluster) addArgs(t *testing.T, kind, name string, more ...string) []string {
	url := "http://" + r.Addr("receiver") + "/" + targetSecret + "/" + name
	return append([]string{"notify", "add", kind, "--name", name, "--url-file", r.file(t, name+".url", url)}, more...)
}

func (r *notifyCluster) startSMTP(t *testing.T) {
	addr := r.Addr("receiver")
	clustertest.Must(t, exec.CommandContext(t.Context(), "openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=receiver",
		"-addext", "subjectAltName=IP:"+addr, "-keyout", r.dir+"/key", "-out", r.dir+"/cert").Run())
	cmd := r.Host("receiver").Command(t.Context(), "/usr/bin/python3", "-c", smtpServer, addr, r.dir, targetSecret)
	clustertest.Must(t, cmd.Start())
	go func() { _ = cmd.Wait() }() // the server ends with its host
	clustertest.Must(t, testbed.Until(clustertest.Within(t, clustertest.Timeout), "the server of python3-aiosmtpd", func() error {
		conn, err := r.Lab.Dial(t.Context(), "tcp", addr+":587")
		if err != nil {
			return err
		}
		return conn.Close()
	}))
}

// received returns the messages to a target that contain every string in wants.
func (r *notifyCluster) received(target string, wants ...string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.Clone(r.bodies[target])
	files, _ := filepath.Glob(filepath.Join(r.dir, target, "new", "*"))
	for _, file := range files {
		text, _ := os.ReadFile(file)
		all = append(all, string(text))
	}
	return slices.DeleteFunc(all, func(body string) bool {
		return slices.ContainsFunc(wants, func(want string) bool { return !strings.Contains(body, want) })
	})
}

// awaitMessage waits for such a message, and returns it if the target is a webhook.
func (r *notifyCluster) awaitMessage(t *testing.T, target string, wants ...string) (m api.Notification) {
	t.Helper()
	clustertest.Must(t, testbed.Until(clustertest.Within(t, 2*clustertest.Timeout), fmt.Sprint(wants, " at ", target), func() error {
		if len(r.received(target, wants...)) == 0 {
			return fmt.Errorf("received %q", r.received(target))
		}
		return nil
	}))
	if target == "webhook" {
		clustertest.Must(t, json.Unmarshal([]byte(strings.TrimPrefix(r.received(target, wants...)[0], "POST ")), &m))
		t.Logf("%s\n%s", m.Title, m.Text)
	}
	return m
}
