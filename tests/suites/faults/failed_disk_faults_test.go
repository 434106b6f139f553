//go:build full

package faults

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"pgha/tests/kit/lab"
)

var failedDiskFaults = []fault{
	failedDisk("data-eio", "the disk of the primary's PostgreSQL returns I/O errors",
		expectFailover, postgresVolume, (*lab.Host).FailDisk),
	failedDisk("data-read-only", "the disk of the primary's PostgreSQL turns read-only",
		expectFailover, postgresVolume, (*lab.Host).MakeDiskReadOnly),
	failedDisk("replica-data-eio", "the disk of the replica's PostgreSQL returns I/O errors",
		expectNoFailover, postgresVolume, (*lab.Host).FailDisk),
	failedDisk("replica-data-read-only", "the disk of the replica's PostgreSQL turns read-only",
		expectNoFailover, postgresVolume, (*lab.Host).MakeDiskReadOnly),
	failedDisk("host-eio", "all of the primary's /var/lib/pgha, its configuration and its logs return I/O errors",
		expectFailover, lab.RootDisk, withVolumes((*lab.Host).FailDisk)),
	failedDisk("host-read-only", "all of the primary's /var/lib/pgha, its configuration and its logs turn read-only",
		expectFailover, lab.RootDisk, withVolumes((*lab.Host).MakeDiskReadOnly)).asQuick(),
	failedDisk("replica-host-read-only", "all of the replica's /var/lib/pgha, its configuration and its logs turn read-only",
		expectNoFailover, lab.RootDisk, withVolumes((*lab.Host).MakeDiskReadOnly)),
	failedDisk("state-read-only", "the primary's /var/lib/pgha turns read-only, but not the disks of PostgreSQL and etcd; then it reboots",
		expectEither, lab.RootDisk, (*lab.Host).MakeDiskReadOnly),
}

func (f fault) asQuick() fault {
	f.quick = true
	return f
}

// diskFailure makes a host's disk fail.
type diskFailure func(h *lab.Host, path string) error

// withVolumes makes all disks fail at the same time, like the only disk of a host.
func withVolumes(fail diskFailure) diskFailure {
	return func(h *lab.Host, root string) error {
		return errors.Join(h.Freeze(), fail(h, postgresVolume), fail(h, etcdVolume), fail(h, root), h.Thaw())
	}
}

// failedDisk returns a fault that strikes the replica if no failover is expected, and otherwise the primary. A reboot ends it.
func failedDisk(name, description string, expect expectation, path string, fail diskFailure) fault {
	return fault{
		name: name, description: description, expect: expect, maxGap: time.Minute,
		inject: func(r *trial) func() {
			host := r.primary
			if expect == expectNoFailover {
				host = r.replica
			}
			r.must(fail(r.Host(host), path))
			return func() {
				for _, asked := range []string{otherDataHost(host), host} {
					r.waitForDiskReport(asked, "status", path)
					r.waitForDiskReport(asked, "doctor", path)
				}
				r.powerOff(host)
				r.powerOn(host)
			}
		},
	}
}

// waitForDiskReport waits until a command names the mount point, the device and the remedy.
func (r *trial) waitForDiskReport(host, command, path string) {
	r.Helper()
	want := regexp.MustCompile(path + ` \(/dev/loop\d+\) (returns I/O errors|is read-only).*pgha help failed-disk`)
	r.waitFor(fmt.Sprintf("%s on %s to name the disk", command, host), func() error {
		out, err := r.Host(host).Command(timeoutContext(r.T, waitTimeout), bin, command).CombinedOutput()
		unwrapped := strings.Join(strings.Fields(string(out)), " ")
		if !want.MatchString(unwrapped) {
			return errors.Join(err, fmt.Errorf("it prints: %s", out))
		}
		if err == nil {
			r.Errorf("%s on %s exits with status 0", command, host)
		}
		return nil
	})
}
