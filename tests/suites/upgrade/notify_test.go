//go:build integration || full

package upgrade

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// webhookPath stands for the secret in a target's URL.
const webhookPath = "/k7-target-secret"

// webhookReceiver is an HTTP server on a host of the lab.
type webhookReceiver struct {
	url         string
	testSenders sync.Map // the names of the nodes whose test message has arrived
}

func (r *webhookReceiver) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	var message api.Notification
	err := json.NewDecoder(req.Body).Decode(&message)
	switch {
	case req.URL.Path != webhookPath:
		http.NotFound(w, req)
	case err != nil:
		http.Error(w, err.Error(), http.StatusBadRequest)
	case message.Kind == "test":
		r.testSenders.Store(message.Node, true)
	}
}

func (u *upgradeSuite) startWebhookReceiver(t *testing.T) *webhookReceiver {
	t.Helper()
	clustertest.Must(t, u.AddHosts(timeoutContext(t, waitTimeout), "receiver"))
	var listener net.Listener
	clustertest.Must(t, u.Host("receiver").InNetwork(func() (err error) {
		listener, err = (&net.ListenConfig{}).Listen(t.Context(), "tcp", u.Addr("receiver")+":80")
		return err
	}))
	receiver := &webhookReceiver{url: "http://" + u.Addr("receiver") + webhookPath}
	server := &http.Server{Handler: receiver, ReadHeaderTimeout: waitTimeout}
	go func() { _ = server.Serve(listener) }() // ends with Close
	t.Cleanup(func() { _ = server.Close() })
	return receiver
}

// addNotifyTarget stores a webhook, which the upgraded cluster must still be able to decrypt and use.
func (u *upgradeSuite) addNotifyTarget(t *testing.T) feature {
	t.Helper()
	receiver := u.startWebhookReceiver(t)
	urlFile := filepath.Join(t.TempDir(), "url")
	clustertest.Must(t, os.WriteFile(urlFile, []byte(receiver.url), 0o600))
	// With --no-test, every test message comes from the upgraded cluster.
	u.MustRun(t, "n1", "notify", "add", "webhook", "--url-file", urlFile, "--no-test")
	return feature{
		commands:     []string{"notify list"},
		afterUpgrade: func(t *testing.T) { u.checkTestMessages(t, receiver) },
	}
}

// checkTestMessages lets every data node send a message. It repeats the command, because a node on a busy machine may answer late.
func (u *upgradeSuite) checkTestMessages(t *testing.T, receiver *webhookReceiver) {
	t.Helper()
	ctx := timeoutContext(t, waitTimeout)
	clustertest.Must(t, testbed.Until(ctx, "a test message from every data node", func() error {
		if _, err := u.Pgha(ctx, "n1", "notify", "test"); err != nil {
			return err
		}
		for _, node := range []string{"n1", "n2", remoteNode} {
			if _, ok := receiver.testSenders.Load(node); !ok {
				return fmt.Errorf("the receiver has no message from %s", node)
			}
		}
		return nil
	}))
}
