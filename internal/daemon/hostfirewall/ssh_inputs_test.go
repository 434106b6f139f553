package hostfirewall

import (
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"pgha/internal/base/host"
)

func TestSSHInputsFollowFilesAndListeners(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "sshd_config.d"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"sshd_config", "sshd_config.d/port.conf"} {
		for _, text := range []string{"Port 22", "Port 2222"} {
			before := describeSSHInputs(dir, nil)
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			if describeSSHInputs(dir, nil) == before {
				t.Errorf("writing %q to %s causes no detection", text, name)
			}
		}
	}
	before := describeSSHInputs(dir, nil)
	addr := netip.MustParseAddrPort("192.0.2.1:2222")
	if describeSSHInputs(dir, []host.Socket{{Local: addr, State: host.SocketEstablished}}) != before {
		t.Error("a client's connection causes a detection")
	}
	if describeSSHInputs(dir, []host.Socket{{Local: addr, State: host.SocketListening}}) == before {
		t.Error("a new listener causes no detection")
	}
}
