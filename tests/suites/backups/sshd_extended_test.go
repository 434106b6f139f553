//go:build full && extended

package backups

import (
	"strings"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// The server's files are in the host's own /run. sshDisk is a file system of its own, and the root of the sessions on chrootPort.
const (
	sshDir     = "/run/nas"
	sshDisk    = sshDir + "/disk"
	chrootPort = "2222"
)

const sshdConfig = `Port 22
Port ` + chrootPort + `
HostKey ` + sshDir + `/etc/ssh/ssh_host_rsa_key
HostKey ` + sshDir + `/etc/ssh/ssh_host_ed25519_key
HostKey ` + sshDir + `/etc/ssh/ssh_host_ecdsa_key
PidFile ` + sshDir + `/pid
AuthorizedKeysFile ` + sshDir + `/authorized_keys
StrictModes no
Subsystem sftp /usr/lib/openssh/sftp-server
Match LocalPort ` + chrootPort + `
ChrootDirectory ` + sshDisk + `
ForceCommand internal-sftp
`

// sshServer is OpenSSH on a host of the lab. It admits Debian's user backup.
type sshServer struct{ host *lab.Host }

func startSSHServer(t *testing.T, host *lab.Host) sshServer {
	t.Helper()
	s := sshServer{host}
	s.shell(t, `mkdir -p /run/sshd `+sshDisk+` && cd `+sshDir+` && printf %s "$1" >config
		mount -t tmpfs -o size=2g,mode=755 disk disk && install -d -o backup disk/plain disk/jailed`, sshdConfig)
	s.reinstall(t)
	return s
}

func (s sshServer) shell(t *testing.T, script string, args ...string) string {
	t.Helper()
	out, err := s.host.Run(timeoutCtx(t, waitTimeout), "sh", append([]string{"-ec", script, "sh"}, args...)...)
	clustertest.Must(t, err)
	return strings.TrimSpace(out)
}

// reinstall starts the server with new host keys.
func (s sshServer) reinstall(t *testing.T) {
	t.Helper()
	s.shell(t, `cd `+sshDir+`; if [ -e pid ]; then kill "$(cat pid)"; while [ -e pid ]; do sleep 0.1; done; fi
		rm -rf etc; mkdir -p etc/ssh; ssh-keygen -A -f .; /usr/sbin/sshd -f "$PWD/config" -E "$PWD/log"`)
	clustertest.Must(t, testbed.Until(timeoutCtx(t, waitTimeout), "sshd", func() error {
		_, err := s.host.Run(t.Context(), "test", "-e", sshDir+"/pid")
		return err
	}))
}

// fingerprint asks OpenSSH about one of the host keys.
func (s sshServer) fingerprint(t *testing.T, keyType string) string {
	t.Helper()
	return strings.Fields(s.shell(t, `ssh-keygen -lf "$1"`, sshDir+"/etc/ssh/ssh_host_"+keyType+"_key.pub"))[1]
}

func (s sshServer) plainURL() string {
	return "sftp://backup@" + s.host.Addr().String() + sshDisk + "/plain"
}

func (s sshServer) jailedURL() string {
	return "sftp://backup@" + s.host.Addr().String() + ":" + chrootPort + "/jailed"
}
