package postgres

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"pgha/internal/base/pgdata"
)

// ProveGone reports whether all PostgreSQL processes of dataDir have exited: the postmaster in the PID file is dead, no process
// is attached to the shared memory segment named there, and no process running in the directory holds any segment. Without a PID
// file or directory only the last check applies, which misses a server whose directory was moved. False does not prove that a
// server is running. An error means that the result is unknown.
func ProveGone(dataDir string) (bool, error) {
	_, remaining, err := proveGone(dataDir)
	return err == nil && remaining == "", err
}

// proveGone implements ProveGone. It returns the PID file that it checked and a description of the remaining processes, or "" if
// none remain.
func proveGone(dataDir string) (pgdata.PIDFile, string, error) {
	file, err := readPIDFile(dataDir)
	if err != nil {
		return file, "", err
	}
	if file.PID != 0 {
		running, err := isPostmaster(file, dataDir)
		if err != nil {
			return file, "", err
		}
		if running {
			return file, fmt.Sprintf("process %d from the pid file is a running server", max(file.PID, -file.PID)), nil
		}
	}
	if file.HasShm {
		n, err := shmAttachCount(file.ShmKey, file.ShmID)
		if err != nil {
			return file, "", err
		}
		if n > 0 {
			return file, fmt.Sprintf("the postmaster has exited; processes still attached to its shared memory: %d", n), nil
		}
	}
	// Checking the segment is not enough if the PID file or the segment was removed (only attached processes then retain its ID),
	// or across IPC namespaces. Scan twice: a postmaster may fork a child that the first scan misses, and exit before the scan
	// reaches it. Children do not fork.
	for range 2 {
		pid, err := findServerProcess(dataDir)
		if err != nil {
			return file, "", err
		}
		if pid != 0 {
			return file, fmt.Sprintf("process %d is running in the data directory and holds shared memory", pid), nil
		}
	}
	// A server that starts writes its pid file before it touches anything.
	reread, err := readPIDFile(dataDir)
	if err == nil && reread != file {
		return reread, "a server is starting", nil
	}
	return file, "", err
}

// readPIDFile returns the zero PIDFile if there is none.
func readPIDFile(dataDir string) (pgdata.PIDFile, error) {
	file, err := pgdata.ReadPIDFile(dataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return pgdata.PIDFile{}, nil
	}
	return file, err
}

// shmAttachCount returns the number of processes attached to the segment. A segment with this ID but another key is unrelated and
// was created after a reboot.
func shmAttachCount(key int32, id int) (uint64, error) {
	var desc unix.SysvShmDesc
	_, err := unix.SysvShmCtl(id, unix.IPC_STAT, &desc)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EIDRM) {
		return 0, nil
	}
	if errors.Is(err, unix.EACCES) { // without CAP_IPC_OWNER
		return shmAttachCountFromProc(key, id)
	}
	if err != nil {
		return 0, fmt.Errorf("inspect shared memory segment %d: %w", id, err)
	}
	if desc.Perm.Key != key {
		return 0, nil
	}
	return desc.Nattch, nil
}

// shmAttachCountFromProc is the fallback without permission to stat the segment. It uses the kernel's world-readable segment list.
func shmAttachCountFromProc(key int32, id int) (uint64, error) {
	table, err := os.ReadFile("/proc/sysvipc/shm")
	if err != nil {
		return 0, fmt.Errorf("inspect shared memory segment %d: %w", id, err)
	}
	for line := range strings.Lines(string(table)) {
		// key shmid perms size cpid lpid nattch …
		f := strings.Fields(line)
		if len(f) < 7 || f[1] != strconv.Itoa(id) || f[0] != strconv.Itoa(int(key)) {
			continue
		}
		n, err := strconv.ParseUint(f[6], 10, 64)
		if err != nil {
			return 0, fmt.Errorf("inspect shared memory segment %d: %w", id, err)
		}
		return n, nil
	}
	return 0, nil
}

// findServerProcess returns the PID of a process that runs in dataDir and holds shared memory, or 0.
func findServerProcess(dataDir string) (found int, err error) {
	err = forEachServerProcess(dataDir, func(pid int) bool {
		found = pid
		return false
	})
	return found, err
}

// forEachServerProcess calls f for each process that runs in dataDir and holds shared memory, until f returns false. A process
// that cannot be inspected causes an error but does not stop the scan.
func forEachServerProcess(dataDir string, f func(pid int) bool) error {
	dir, err := pgdata.StatDir(dataDir)
	if err != nil {
		return err
	}
	proc, err := os.Open("/proc")
	if err != nil {
		return fmt.Errorf("list processes: %w", err)
	}
	names, err := proc.Readdirnames(-1)
	if err := errors.Join(err, proc.Close()); err != nil {
		return fmt.Errorf("list processes: %w", err)
	}
	var errs []error
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil {
			continue
		}
		inDir, err := dir.IsCwdOf(pid)
		if err != nil || !inDir {
			errs = append(errs, err)
			continue
		}
		holds, err := holdsSharedMemory(pid)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if holds && !f(pid) {
			break
		}
	}
	return errors.Join(errs...)
}
