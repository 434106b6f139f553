//go:build full && extended

package systemd_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/goccy/go-yaml"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/testbed"
)

func TestCloudDisks(t *testing.T) {
	h := diskHost{machine.NewNet(t).Boot(t, "n1"), t}
	clustertest.Must(t, h.Copy(bin, installPath))
	h.checkMountScript()
	h.checkSetupRefusesTemporaryDisk()
	h.expect(0, "", "pgha init --yes --profile wide --memory 256MB")
	h.checkBackupsInClusterFile()
	h.checkDoctorFindsTemporaryDisk()
}

func (h diskHost) checkMountScript() {
	template, err := os.ReadFile(contribDir + "/cloud-init/first-boot.yml")
	clustertest.Must(h.t, err)
	var userData struct {
		Files []struct{ Path, Content string } `yaml:"write_files"`
	}
	clustertest.Must(h.t, yaml.Unmarshal([]byte(renderUserData(string(template), true, nil)), &userData))
	for _, f := range userData.Files {
		if filepath.Base(f.Path) == "pgha-mount-disk" {
			mustRun(h.t.Context(), h.t, h.Machine, "sh", "-ec", `printf %s "$1" >$0; chmod +x $0`, f.Path, f.Content)
		}
	}
	const dir = "/var/lib/pgha/postgres"
	h.expect(1, "there is no data disk", "pgha-mount-disk 0 /dev/lun0")
	h.attachDisk("/dev/used")
	h.expect(1, "was not changed", "echo precious >/dev/used; pgha-mount-disk 0 /dev/used")
	h.expect(0, "precious", "head -c 8 /dev/used; ! grep pgha /etc/fstab")
	h.expect(1, "was not changed", "mkswap /dev/used; pgha-mount-disk 0 /dev/used")

	h.attachDisk("/dev/late") // gets its name once the script waits
	h.expect(0, "ext4", "pgha-mount-disk 300 /dev/other /dev/lun0 | { read line; mv /dev/late /dev/lun0; cat; }; findmnt "+dir)
	h.expect(0, "", "echo precious >"+dir+"/file; pgha-mount-disk 0 /dev/lun0; umount "+dir)
	h.expect(0, "precious", "pgha-mount-disk 0 /dev/lun0; cat "+dir+"/file; [ $(grep -c pgha /etc/fstab) = 1 ]; umount "+dir)
	h.expect(1, "would hide", "touch "+dir+"/file; pgha-mount-disk 0 /dev/lun0")
	// Without udev, systemd would wait forever for the device in fstab.
	h.expect(0, "", "rm "+dir+"/file; sed -i /pgha/d /etc/fstab; systemctl daemon-reload")
}

func (h diskHost) checkSetupRefusesTemporaryDisk() {
	h.attachDisk("/dev/disk/cloud/azure_resource")
	h.expect(0, "", `mkfs.ext4 -q /dev/disk/cloud/azure_resource; mount /dev/disk/cloud/azure_resource /mnt
		mkdir -p /etc/pgha /mnt/empty; cd /etc/pgha; umask 077; pgha token generate >witness.secret
		echo 'nodes: [{name: n1, address: `+h.Addr()+`}, {name: w, address: 10.124.0.99, role: witness}]' >cluster.yml`)
	for _, dir := range []string{"/var/lib/pgha", "/var/lib/pgha/postgres"} {
		h.expect(0, "", "mount --bind /mnt/empty "+dir)
		h.expect(1, dir+" is on Azure's temporary disk", "pgha init --yes")
		h.expect(1, dir+" is on Azure's temporary disk", "pgha up --yes")
		h.expect(0, "", "umount "+dir+"; test ! -e /usr/bin/patroni")
	}
}

// checkBackupsInClusterFile uses the temporary disk, which the daemon cannot recognize until udev's record exists.
func (h diskHost) checkBackupsInClusterFile() {
	h.expect(0, "Backups are turned on", "echo 'backups: {repository: file:///mnt/repo}' >>/etc/pgha/cluster.yml; pgha up --dry-run")
	h.expect(4, "there is no directory /mnt/repo", "pgha up --yes --wait 1s")
	h.expect(0, "pgha backup key", "install -d -o postgres /mnt/repo /mnt/other /mnt/ts; pgha up --yes")
	h.await("pgha up --dry-run", "Nothing to do")
	h.expect(0, `"changed": false`, "pgha up --yes --json")
}

func (h diskHost) checkDoctorFindsTemporaryDisk() {
	h.expect(0, "", `pgha psql -c "CREATE TABLESPACE ts LOCATION '/mnt/ts'"
		mkdir -p /run/udev/data; echo S:disk/cloud/azure_resource >/run/udev/data/b$(mountpoint -d /mnt)`)
	h.expect(1, "/mnt/other is on Azure's temporary disk", "pgha backup on --yes file:///mnt/other")
	h.await("pgha doctor --json", "/mnt/ts is on Azure's temporary disk")
	h.await("pgha doctor --json", "/mnt/repo is on Azure's temporary disk")
}

// await repeats a command until its output contains want.
func (h diskHost) await(command, want string) {
	h.t.Helper()
	ctx := timeoutContext(h.t, 3*time.Minute)
	clustertest.Must(h.t, testbed.Until(ctx, command+" to print "+want, func() error {
		if out, err := h.Run(ctx, strings.Fields(command)...); !strings.Contains(out, want) {
			return errors.Join(errors.New(out), err)
		}
		return nil
	}))
}
