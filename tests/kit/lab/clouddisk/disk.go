// Package clouddisk simulates a cloud provider's disk: a loop device over a FUSE file whose server delays each request. Unlike a
// control group's limits, the delays also apply to writeback and to the journal, on any kernel.
//
// The server is a process of its own, because a killed process cannot exit while one of its threads waits for the disk. When its
// owner is gone, it lifts the limits, serves until the device is unmounted, and removes the device.
package clouddisk

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"
)

// Limits describes a disk. A field that is zero sets no limit.
type Limits struct {
	// IOPS counts reads and writes together. A request has at most 256 kB.
	IOPS           int
	BytesPerSecond int64
	// Latency is added to each request.
	Latency time.Duration
}

// Usage counts the requests that a disk has completed.
type Usage struct{ Requests, BytesRead, BytesWritten int64 }

// settings is the only message to the server, which answers with a Usage.
type settings struct {
	Limits  Limits
	Stalled bool
	Device  int // the number of the loop device; 0 until it exists
}

// Disk controls a device. It is safe for concurrent use. If its server has failed, the device returns EIO, and Close reports it.
type Disk struct {
	mu       sync.Mutex
	requests io.WriteCloser
	replies  *json.Decoder
	settings settings
	err      error
}

// Attach returns a new loop device without limits for an image. The caller closes both results. Its main must call RunIfServer.
func Attach(image *os.File) (*Disk, *os.File, error) {
	connection, mount, err := mountFUSE()
	if err != nil {
		return nil, nil, fmt.Errorf("mount a FUSE file: %w", err)
	}
	defer mount.Close()
	d, err := startServer(connection, image)
	if err != nil {
		return nil, nil, fmt.Errorf("start the disk's server: %w", err)
	}
	loop, number, err := addLoop(mount)
	if err != nil {
		return nil, nil, errors.Join(err, d.Close())
	}
	d.change(func(s *settings) { s.Device = number })
	if err := configureQueue(number); err != nil {
		return nil, nil, errors.Join(err, loop.Close(), d.Close())
	}
	return d, loop, nil
}

// startServer hands the connection over to a new process.
func startServer(connection, image *os.File) (*Disk, error) {
	defer connection.Close()
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = []string{serverEnv + "=1", "GOMAXPROCS=1"}
	cmd.Dir = "/"
	cmd.Stderr = os.Stderr
	cmd.ExtraFiles = []*os.File{connection, image}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Ctrl-C must not prevent its cleanup
	requests, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	replies, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	go func() { _ = cmd.Wait() }() // it prints its own error
	return &Disk{requests: requests, replies: json.NewDecoder(replies)}, nil
}

// SetLimits also applies to the requests that are waiting. It returns the former limits.
func (d *Disk) SetLimits(limits Limits) (former Limits) {
	d.change(func(s *settings) { former, s.Limits = s.Limits, limits })
	return former
}

// SetStalled holds back all reads and writes, or lets them continue.
func (d *Disk) SetStalled(stalled bool) { d.change(func(s *settings) { s.Stalled = stalled }) }

// Usage returns the totals since Attach.
func (d *Disk) Usage() Usage { return d.change(func(*settings) {}) }

func (d *Disk) change(edit func(*settings)) (usage Usage) {
	d.mu.Lock()
	defer d.mu.Unlock()
	edit(&d.settings)
	if d.err == nil {
		d.err = json.NewEncoder(d.requests).Encode(d.settings)
	}
	if d.err == nil {
		d.err = d.replies.Decode(&usage)
	}
	return usage
}

// Close lifts the limits. The device vanishes once it is neither open nor mounted.
func (d *Disk) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	_ = d.requests.Close() // closed already if the server has exited
	if d.err != nil {
		return fmt.Errorf("control a cloud disk: %w", d.err)
	}
	return nil
}
