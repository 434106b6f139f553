package hostfirewall

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/host"
	"pgha/internal/model/config"
)

const (
	sshConfigDir = "/etc/ssh"
	// maxSSHDetectionAge covers changes outside sshConfigDir that have not opened a port yet.
	maxSSHDetectionAge = 10 * time.Minute
)

// needsSSHDetection reports whether sshd's ports may have changed. A detection forks sshd, asks systemd and scans all processes.
func (f *Firewall) needsSSHDetection() bool {
	sockets, err := host.Sockets()
	if err != nil {
		return true
	}
	inputs := describeSSHInputs(sshConfigDir, sockets)
	f.mu.Lock()
	defer f.mu.Unlock()
	reportsFailure := f.sshErr != nil && f.applied != nil && f.applied.Mode == config.FirewallHost
	return reportsFailure || inputs != f.sshInputs || time.Since(f.sshDetectedAt) > maxSSHDetectionAge
}

// describeSSHInputs returns a text that changes with sshd's program, its configuration files and the host's listening sockets.
func describeSSHInputs(configDir string, sockets []host.Socket) string {
	var lines []string
	included, _ := filepath.Glob(filepath.Join(configDir, "sshd_config.d", "*")) // the pattern is valid
	for _, path := range slices.Concat(sshdPaths, included, []string{filepath.Join(configDir, "sshd_config")}) {
		if info, err := os.Stat(path); err == nil {
			lines = append(lines, fmt.Sprintf("%s %d %d", path, info.Size(), info.ModTime().UnixNano()))
		}
	}
	for _, s := range sockets {
		if s.State == host.SocketListening {
			lines = append(lines, fmt.Sprintf("%s %d", s.Local, s.Inode))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}
