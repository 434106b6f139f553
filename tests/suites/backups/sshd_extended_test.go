//go:build full && extended

package backups

import (
	"context"
	"strings"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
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

func startSSHServer(t testing.TB, host *lab.Host) sshServer {
	t.Helper()
	s := sshServer{host}
	s.shell(t, `mkdir -p /run/sshd `+sshDisk+` && cd `+sshDir+` && printf %s "$1" >config
		mount -t tmpfs -o size=2g,mode=755 disk disk && install -d -o backup disk/plain disk/jailed`, sshdConfig)
	s.reinstall(t)
	return s
}

func (s sshServer) shell(t testing.TB, script string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	out, err := s.host.Run(ctx, "sh", append([]string{"-ec", script, "sh"}, args...)...)
	clustertest.Must(t, err)
	return strings.TrimSpace(out)
}

// reinstall starts the server with new host keys.
func (s sshServer) reinstall(t testing.TB) {
	t.Helper()
	s.restartAfter(t, "rm -rf former; [ ! -e etc ] || mv etc former; mkdir -p etc/ssh; ssh-keygen -A -f .")
}

// undoReinstall starts the server with its former host keys.
func (s sshServer) undoReinstall(t testing.TB) {
	t.Helper()
	s.restartAfter(t, "rm -rf etc; mv former etc")
}

func (s sshServer) restartAfter(t testing.TB, script string) {
	t.Helper()
	s.shell(t, `cd `+sshDir+`; if [ -e pid ]; then kill "$(cat pid)"; while [ -e pid ]; do sleep 0.1; done; fi
		`+script+`
		/usr/sbin/sshd -f "$PWD/config" -E "$PWD/log"; until [ -e pid ]; do sleep 0.1; done`)
}

// fingerprint asks OpenSSH about one of the host keys.
func (s sshServer) fingerprint(t testing.TB, keyType string) string {
	t.Helper()
	return strings.Fields(s.shell(t, `ssh-keygen -lf "$1"`, sshDir+"/etc/ssh/ssh_host_"+keyType+"_key.pub"))[1]
}

func (s sshServer) plainURL() string {
	return "sftp://backup@" + s.host.Addr().String() + sshDisk + "/plain"
}

func (s sshServer) jailedURL() string {
	return "sftp://backup@" + s.host.Addr().String() + ":" + chrootPort + "/jailed"
}
