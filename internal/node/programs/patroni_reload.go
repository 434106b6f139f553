package programs

import (
	"fmt"
	"os"
	"strings"
	"syscall"

	"pgha/supervisor"
)

// RequestPatroniReload makes Patroni read its configuration and certificate again. SIGHUP would kill a Patroni that has no handler yet,
// but it may have read its files already. [Manager.ReconcilePatroni] therefore sends the signal later in that case.
func (m *Manager) RequestPatroniReload() error {
	m.patroniStale.Store(true)
	return m.sendDueReload()
}

// sendDueReload sends a requested SIGHUP if Patroni can take it.
func (m *Manager) sendDueReload() error {
	if !m.patroniStale.Swap(false) {
		return nil
	}
	status := m.Patroni.Status()
	if status.State != supervisor.Running {
		return nil // it reads the files when it starts
	}
	ready, err := catchesSignal(status.PID, syscall.SIGHUP)
	if ready {
		err = m.Patroni.Signal(syscall.SIGHUP)
	}
	if !ready || err != nil {
		m.patroniStale.Store(true)
	}
	if err != nil {
		return fmt.Errorf("reload Patroni: %w", err)
	}
	return nil
}

// catchesSignal reports whether a process has a handler for sig.
func catchesSignal(pid int, sig syscall.Signal) (bool, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return false, err
	}
	_, text, _ := strings.Cut(string(status), "\nSigCgt:")
	var mask uint64
	if _, err := fmt.Sscanf(text, "%x", &mask); err != nil {
		return false, fmt.Errorf("read the signal handlers of process %d: %w", pid, err)
	}
	return mask&(1<<(sig-1)) != 0, nil
}
