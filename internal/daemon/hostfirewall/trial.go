package hostfirewall

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/base/poll"
	"pgha/internal/base/run"
	"pgha/internal/host/firewall"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/supervisor"
)

// A firewall change that could lock an operator out runs as a trial. Each node enforces it until its own deadline, then reverts
// to the settings unless they match the trial by then: confirming means writing the settings. The trial is stored on disk, so a
// restarted daemon resumes it. A reboot ends it. If no daemon runs at the deadline, a guard process that was started with the
// trial rolls it back.

const (
	trialCheckInterval = 500 * time.Millisecond
	// guardDelay is how long after the deadline the guard waits for the daemon to act.
	guardDelay        = 5 * time.Second
	guardPollInterval = 500 * time.Millisecond
)

// trial is a firewall change that is rolled back unless confirmed.
type trial struct {
	ID     string           `json:"id"`
	Actor  string           `json:"actor"`
	By     string           `json:"by"`                // the node that received the request
	SSH    string           `json:"session,omitempty"` // the requesting SSH session, or ""
	Began  time.Time        `json:"began"`
	Within time.Duration    `json:"within"` // nanoseconds
	Nodes  []string         `json:"nodes"`  // that enforce it
	What   []string         `json:"what"`   // the settings that differ, in words
	Before config.Firewalls `json:"before"`
	Next   config.Firewalls `json:"next"`

	// Local state: whether this node enforces the trial or only stores it, its deadline, and the policy to restore.
	Here     bool            `json:"here"`
	Boot     string          `json:"boot"`
	Deadline time.Duration   `json:"deadline"` // since the boot
	Previous firewall.Policy `json:"previous"`
	Live     []netip.Addr    `json:"live,omitempty"`
	Logins   []string        `json:"logins,omitempty"` // SSH sessions that were open when it began
}

// bootTime is a CLOCK_BOOTTIME reading. It advances during suspend, and is valid for one boot.
type bootTime struct {
	bootID string
	uptime time.Duration
}

func bootTimeNow() bootTime {
	data, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		data = []byte("unknown")
	}
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		t = unix.NsecToTimespec(time.Now().UnixNano())
	}
	return bootTime{strings.TrimSpace(string(data)), time.Duration(t.Nano())}
}

// remaining returns the time until the deadline. It is negative after the deadline or a reboot.
func (t *trial) remaining(at bootTime) time.Duration {
	if t.Boot != at.bootID {
		return -t.Within
	}
	return min(t.Deadline-at.uptime, t.Within)
}

// trialOutcome is a finished trial: confirmed or expired.
type trialOutcome struct {
	trial     *trial
	confirmed bool
}

// outcome reports whether the trial is over. It is confirmed once the settings match it. t may be nil.
func (t *trial) outcome(s cluster.Settings, at bootTime) (trialOutcome, bool) {
	if t == nil {
		return trialOutcome{}, false
	}
	confirmed := fsx.SameJSON(config.FirewallsOf(s), t.Next)
	return trialOutcome{t, confirmed}, confirmed || t.remaining(at) <= 0
}

// loadTrial resumes a trial that an earlier daemon started.
func (f *Firewall) loadTrial() {
	t, err := readTrial(f.n.Paths)
	if err != nil {
		// Without the file the node reverts to the settings, as it would at the deadline.
		f.n.Log.Error("the unconfirmed firewall change is discarded", "err", errors.Join(err, os.Remove(f.n.Paths.FirewallTrial())))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.trial = t
	if t == nil {
		return
	}
	f.graceAddrs, f.graceUntil = t.Live, t.Began.Add(sshGracePeriod)
	if t.Here {
		// The guard may have been killed with the earlier daemon. If not, the duplicate exits.
		if err := f.startGuard(t.ID); err != nil {
			f.n.Log.Error("only this daemon can roll back the unconfirmed firewall change", "err", err)
		}
	}
}

// readTrial returns the trial on disk, nil for none.
func readTrial(p config.Paths) (*trial, error) {
	var t trial
	err := fsx.ReadJSON(p.FirewallTrial(), &t)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read firewall's change on trial: %w", err)
	}
	return &t, nil
}

// startLocalTrial enforces a change on this node until its deadline.
func (f *Firewall) startLocalTrial(ctx context.Context, t trial) error {
	if t.ID == "" || t.Within < minConfirmWithin || t.Within > maxConfirmWithin {
		return cluster.Errorf(cluster.CodeBadRequest, "the trial has no ID, or its duration %s is out of range", t.Within)
	}
	f.trialStartMu.Lock()
	defer f.trialStartMu.Unlock()
	f.refreshSSHPorts(ctx)
	sockets, err := host.Sockets()
	if err != nil {
		return err
	}
	at := bootTimeNow()
	f.mu.Lock()
	if old := f.trial; old != nil {
		f.mu.Unlock()
		return trialPendingError(old, at)
	}
	here := slices.Contains(t.Nodes, f.n.Config.Name)
	if here && f.table != nil && f.applied == nil { // no policy to roll back to yet
		f.mu.Unlock()
		return cluster.Errorf(cluster.CodeUnavailable,
			"the firewall of %s is not in force yet: try again when pgha firewall show says that it is", f.n.Config.Name)
	}
	t.Boot, t.Deadline, t.Here = at.bootID, at.uptime+t.Within, here
	t.Live, t.Logins = remoteAddrs(sockets, f.sshPorts), sshSessions(sockets, f.sshPorts)
	if f.applied != nil {
		t.Previous = *f.applied
	} else {
		t.Previous = firewall.Policy{Mode: firewall.ModeOff}
	}
	err = fsx.WriteJSON(f.n.Paths.FirewallTrial(), t, 0o600)
	if err == nil {
		f.trial = &t
		f.graceAddrs, f.graceUntil = t.Live, time.Now().Add(sshGracePeriod)
		f.sawNewLogin, f.lastRollback = false, ""
	}
	f.mu.Unlock()
	if err != nil {
		return fmt.Errorf("keep firewall's change on trial: %w", err)
	}
	f.n.Wake() // starts followTrial
	if !t.Here {
		return nil
	}
	if err := f.startGuard(t.ID); err != nil {
		return errors.Join(err, f.abortLocalTrial(ctx, t.ID, "it could not begin"))
	}
	if err := f.Enforce(ctx); err != nil {
		return errors.Join(err, f.abortLocalTrial(ctx, t.ID, "it could not begin"))
	}
	f.n.Event(api.EventConfig, f.n.Config.Name, t.Actor, "a firewall change is on trial for %s: %s", t.Within, strings.Join(t.What, "; "))
	return nil
}

func (f *Firewall) hasTrial() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.trial != nil
}

// followTrial ends a trial that is confirmed or has expired.
func (f *Firewall) followTrial(ctx context.Context) error {
	f.pollTrialLogins()
	f.Reconcile(ctx)
	return nil
}

// pollTrialLogins records new SSH logins during a trial.
func (f *Firewall) pollTrialLogins() {
	if !f.hasTrial() {
		return
	}
	sockets, err := host.Sockets()
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil && f.trial != nil && f.applied != nil {
		f.sawNewLogin = f.sawNewLogin || hasNewLogin(sockets, f.sshPorts, f.trial.Logins, *f.applied)
	}
}

// abortLocalTrial rolls a trial back before its deadline.
func (f *Firewall) abortLocalTrial(ctx context.Context, id, reason string) error {
	f.mu.Lock()
	t := f.trial
	if t != nil && t.ID == id {
		expired := *t
		expired.Deadline = 0
		f.trial, f.lastRollback = &expired, reason
	}
	f.mu.Unlock()
	return f.Enforce(context.WithoutCancel(ctx))
}

// finishTrial deletes the trial file once its rules are permanent or rolled back. f.mu must be held.
func (f *Firewall) finishTrial(e trialOutcome) {
	if err := os.Remove(f.n.Paths.FirewallTrial()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		// The guard would act on the stale file, but the daemon corrects that at once.
		f.n.Log.Warn("cannot remove the firewall's change on trial", "err", err)
	}
	t := e.trial
	if e.confirmed {
		if t.Here {
			f.n.Event(api.EventConfig, f.n.Config.Name, t.Actor, "the firewall's new rules are confirmed: %s", strings.Join(t.What, "; "))
		}
		return
	}
	reason := f.lastRollback
	if reason == "" {
		reason = fmt.Sprintf("it was not confirmed within %s", t.Within)
		if t.Boot != bootTimeNow().bootID {
			reason = "the host has rebooted"
		}
	}
	f.lastRollback = fmt.Sprintf("the change by %s was rolled back at %s: %s",
		t.Actor, time.Now().UTC().Format(time.TimeOnly+" UTC"), reason)
	if t.Here {
		f.n.Event(api.EventConfig, f.n.Config.Name, api.ActorPgha, "the firewall change was rolled back (%s): %s",
			strings.Join(t.What, "; "), reason)
	}
}

// startGuard starts the process that rolls the trial back if no daemon does. It outlives the daemon.
func (f *Firewall) startGuard(id string) error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find own program: %w", err)
	}
	cmd := run.Isolated(context.Background(), nil, supervisor.PlainEnv, self, "firewall", "guard", id)
	cmd.Stderr = os.Stderr // the journal
	cmd.SysProcAttr.Setsid = true
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the guard of the firewall's trial: %w", err)
	}
	go func() { _ = cmd.Wait() }() // only to reap it
	return nil
}

// RunGuard waits for the deadline of trial id, and rolls it back if the daemon has not done so a few seconds later. It logs
// errors and retries until it succeeds or ctx ends. It returns at once if the trial already has a guard.
func RunGuard(ctx context.Context, p config.Paths, id string, log *slog.Logger) {
	unlock, err := lockTrial(p)
	if errors.Is(err, errAlreadyGuarded) {
		return
	}
	if err == nil {
		defer unlock()
	}
	lastLogged := ""
	for {
		if err != nil && err.Error() != lastLogged {
			lastLogged = err.Error()
			log.Error("the guard of the unconfirmed firewall change failed and will retry", "id", id, "err", err)
		}
		var done bool
		if done, err = guardOnce(ctx, p, id, log); done || !poll.Sleep(ctx, guardPollInterval) {
			return
		}
	}
}

// guardOnce rolls back trial id if it is overdue, and reports whether the guard can exit.
func guardOnce(ctx context.Context, p config.Paths, id string, log *slog.Logger) (done bool, err error) {
	t, err := readTrial(p)
	if err != nil {
		return false, err
	}
	if t == nil || t.ID != id {
		return true, nil
	}
	if t.remaining(bootTimeNow()) >= -guardDelay {
		return false, nil
	}
	err = restorePreviousPolicy(ctx, p, t, log)
	return err == nil, err
}

var errAlreadyGuarded = errors.New("another process guards the firewall's trial")

// lockTrial makes this process the trial's only guard. It locks the trial file, which is written once per trial.
func lockTrial(p config.Paths) (unlock func(), err error) {
	f, err := os.Open(p.FirewallTrial())
	if errors.Is(err, fs.ErrNotExist) {
		return func() {}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("lock firewall's change on trial: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = f.Close() // opened for reading
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, errAlreadyGuarded
		}
		return nil, fmt.Errorf("lock firewall's change on trial: %w", err)
	}
	return func() { _ = f.Close() }, nil
}

func restorePreviousPolicy(ctx context.Context, p config.Paths, t *trial, log *slog.Logger) error {
	fw, err := firewall.New(log)
	if err != nil {
		return fmt.Errorf("open nftables: %w", err)
	}
	if err := fw.Apply(ctx, t.Previous); err != nil {
		return err
	}
	log.Warn("rolled back the unconfirmed firewall change, because the daemon did not", "id", t.ID)
	if err := os.Remove(p.FirewallTrial()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove firewall's change on trial: %w", err)
	}
	return nil
}

func trialPendingError(t *trial, at bootTime) error {
	return cluster.Errorf(cluster.CodeConflict, "a change of the firewall by %s waits for its confirmation (%s): pgha firewall confirm, pgha firewall cancel, or wait %s",
		t.Actor, strings.Join(t.What, "; "), max(0, t.remaining(at)).Round(time.Second))
}
