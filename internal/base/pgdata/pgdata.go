// Package pgdata inspects a PostgreSQL data directory and the processes that run in it. It is read-only and never connects to the server.
package pgdata

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"pgha/internal/base/fsx"
)

// PIDFile is a parsed postmaster.pid. Equal values come from the same server at the same stage of startup.
type PIDFile struct {
	PID      int   // negative for a single-user server, which serves no clients
	Start    int64 // Unix time in seconds; 0 if absent
	HasShm   bool  // the server has created its shared memory
	ShmKey   int32 // key of the System V segment that all server processes attach
	ShmID    int   // ID of that segment
	Stopping bool  // the server was asked to stop
	Ready    bool  // the server has begun to accept connections
	contents string
}

// Lines of postmaster.pid, counted from 0.
const (
	linePID   = 0
	lineStart = 2
	lineShm   = 6
	lineState = 7
)

// ReadPIDFile reads dir/postmaster.pid. It fails with fs.ErrNotExist if the file is missing, and also fails if it has no PID.
func ReadPIDFile(dir string) (PIDFile, error) {
	data, err := fsx.ReadFile(filepath.Join(dir, "postmaster.pid"))
	if err != nil {
		return PIDFile{}, fmt.Errorf("read pid file: %w", err)
	}
	f, err := parsePIDFile(string(data))
	if err != nil {
		return PIDFile{}, fmt.Errorf("read pid file %s/postmaster.pid: %w", dir, err)
	}
	return f, nil
}

func parsePIDFile(text string) (PIDFile, error) {
	lines := strings.Split(text, "\n")
	pid, err := strconv.Atoi(strings.TrimSpace(lines[linePID]))
	if err != nil || pid == 0 || pid == 1 {
		return PIDFile{}, fmt.Errorf("%q is not the pid of a server", lines[linePID])
	}
	f := PIDFile{PID: pid, contents: text}
	f.Stopping = len(lines) > lineState && strings.TrimSpace(lines[lineState]) == "stopping"
	f.Ready = len(lines) > lineState && strings.TrimSpace(lines[lineState]) == "ready"
	// The server adds the later lines during startup.
	if len(lines) > lineStart {
		if start, err := strconv.ParseInt(strings.TrimSpace(lines[lineStart]), 10, 64); err == nil {
			f.Start = start
		}
	}
	if len(lines) > lineShm {
		var key, id uint64 // a negative key is printed as its 64-bit complement
		if n, err := fmt.Sscan(lines[lineShm], &key, &id); n == 2 && err == nil {
			f.HasShm, f.ShmKey, f.ShmID = true, int32(key), int(id)
		}
	}
	return f, nil
}
