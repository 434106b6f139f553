package perimeter

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/host/firewall"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/supervisor"
)

// A change of the firewall that could shut an operator out is tried: each node
// enforces it until a deadline of its own, and returns to what the settings say
// unless they have become the same by then. To confirm is to write the settings.
// The trial stands on disk, so a daemon that starts goes on with it; a reboot ends
// it; and should no daemon be there at its end, a process that was started with it
// takes its rules away.

const (
	// guardLate is how long after the deadline the guard leaves it to the daemon.
	guardLate = 5 * time.Second
	guardLook = 500 * time.Millisecond
)

// trial is a change of the firewall on trial.
type trial struct {
	ID     string           `json:"id"`
	Actor  string           `json:"actor"`
	By     string           `json:"by"`                // the node on which it was asked for
	SSH    string           `json:"session,omitempty"` // SSH session it was asked for in; "" for none
	Began  time.Time        `json:"began"`
	Within time.Duration    `json:"within"` // nanoseconds
	Nodes  []string         `json:"nodes"`  // that try it
	What   []string         `json:"what"`   // the settings that differ, in words
	Before config.Firewalls `json:"before"`
	Next   config.Firewalls `json:"next"`

	// Of this node: whether it tries it or keeps it for the others, how long it
	// goes, and what comes back.
	Here     bool            `json:"here"`
	Boot     string          `json:"boot"`
	Deadline time.Duration   `json:"deadline"` // since the boot
	Previous firewall.Policy `json:"previous"`
	Live     []netip.Addr    `json:"live,omitempty"`
	Logins   []string        `json:"logins,omitempty"` // SSH sessions that were open when it began
}

// bootMoment is a time that goes on while the host sleeps, and is of one boot.
type bootMoment struct {
	boot  string
	since time.Duration // since the boot
}

func sinceBoot() bootMoment {
	data, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		data = []byte("unknown")
	}
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		t = unix.NsecToTimespec(time.Now().UnixNano())
	}
	return bootMoment{strings.TrimSpace(string(data)), time.Duration(t.Nano())}
}

// left is for how long a trial goes on; below 0 since its end. One of another boot
// has ended with that.
func (t *trial) left(at bootMoment) time.Duration {
	if t.Boot != at.boot {
		return -t.Within
	}
	return min(t.Deadline-at.since, t.Within)
}

// endedTrial is a trial that is over: confirmed, or not in time.
type endedTrial struct {
	trial     *trial
	confirmed bool
}

// ended says whether a trial is over. It is confirmed once the settings are what
// it tried. There need be none.
func (t *trial) ended(s cluster.Settings, at bootMoment) (endedTrial, bool) {
	if t == nil {
		return endedTrial{}, false
	}
	confirmed := fsx.SameJSON(config.FirewallsOf(s), t.Next)
	return endedTrial{t, confirmed}, confirmed || t.left(at) <= 0
}

// loadTrial goes on with a trial that an earlier daemon has begun.
func (f *Firewall) loadTrial() {
	t, err := readTrial(f.n.Paths)
	if err != nil {
		// Without it the node returns to what the settings say, as it would anyway.
		f.n.Log.Error("the firewall's change on trial is given up", "err", errors.Join(err, os.Remove(f.n.Paths.FirewallTrial())))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.trial = t; t == nil {
		return
	}
	f.live, f.liveUntil = t.Live, t.Began.Add(liveFor)
	if t.Here {
		// The guard may have been killed with the earlier daemon; if not, one ends.
		if err := f.startGuard(t.ID); err != nil {
			f.n.Log.Error("nobody but this daemon ends the firewall's change on trial", "err", err)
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

// tryHere enforces a change until its deadline.
func (f *Firewall) tryHere(ctx context.Context, t trial) error {
	if t.ID == "" || t.Within < minConfirmWithin || t.Within > maxConfirmWithin {
		return cluster.Refusal(cluster.CodeBadRequest, "the trial has no id, or is to go for %s", t.Within)
	}
	f.beginning.Lock()
	defer f.beginning.Unlock()
	f.surveySSH(ctx)
	sockets, err := host.Sockets()
	if err != nil {
		return err
	}
	at := sinceBoot()
	f.mu.Lock()
	if old := f.trial; old != nil {
		f.mu.Unlock()
		return waitsAlready(old, at)
	}
	here := slices.Contains(t.Nodes, f.n.Config.Name)
	if here && f.table != nil && f.applied == nil { // there is nothing yet to return to
		f.mu.Unlock()
		return cluster.Refusal(cluster.CodeUnavailable, "the firewall of %s is not in force yet: try again when pgha firewall show says that it is", f.n.Config.Name)
	}
	t.Boot, t.Deadline, t.Here = at.boot, at.since+t.Within, here
	t.Live, t.Logins = peersOf(sockets, f.ssh), loginsOf(sockets, f.ssh)
	if f.applied != nil {
		t.Previous = *f.applied
	} else {
		t.Previous = firewall.Policy{Mode: firewall.ModeOff}
	}
	err = fsx.WriteJSON(f.n.Paths.FirewallTrial(), t, 0o600)
	if err == nil {
		f.trial, f.live, f.liveUntil, f.cameAnew, f.returned = &t, t.Live, time.Now().Add(liveFor), false, ""
	}
	f.mu.Unlock()
	if err != nil {
		return fmt.Errorf("keep firewall's change on trial: %w", err)
	}
	if !t.Here {
		return nil
	}
	if err := f.startGuard(t.ID); err != nil {
		return errors.Join(err, f.drop(ctx, t.ID, "it could not begin"))
	}
	if err := f.Enforce(ctx); err != nil {
		return errors.Join(err, f.drop(ctx, t.ID, "it could not begin"))
	}
	f.n.Event(api.EventConfig, f.n.Config.Name, t.Actor, "the firewall is tried for %s with %s", t.Within, strings.Join(t.What, "; "))
	return nil
}

// watchLogins remembers whether somebody has come in by SSH during a trial, and says whether
// there is one.
func (f *Firewall) watchLogins() bool {
	f.mu.Lock()
	trial := f.trial
	f.mu.Unlock()
	if trial == nil {
		return false
	}
	sockets, err := host.Sockets()
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil && f.trial != nil && f.applied != nil {
		f.cameAnew = f.cameAnew || anyAnew(sockets, f.ssh, f.trial.Logins, *f.applied)
	}
	return true
}

// drop ends a trial before its time.
func (f *Firewall) drop(ctx context.Context, id, why string) error {
	f.mu.Lock()
	t := f.trial
	if t != nil && t.ID == id {
		ended := *t
		ended.Deadline = 0
		f.trial, f.returned = &ended, why
	}
	f.mu.Unlock()
	return f.Enforce(context.WithoutCancel(ctx))
}

// end takes a trial off the disk, once its rules are in force for good or
// gone. f.mu is held.
func (f *Firewall) end(e endedTrial) {
	if err := os.Remove(f.n.Paths.FirewallTrial()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		// The guard would act on it, and the daemon put that right at once.
		f.n.Log.Warn("cannot remove the firewall's change on trial", "err", err)
	}
	t := e.trial
	if e.confirmed {
		if t.Here {
			f.n.Event(api.EventConfig, f.n.Config.Name, t.Actor, "the firewall's new rules are confirmed: %s", strings.Join(t.What, "; "))
		}
		return
	}
	why := f.returned
	if why == "" {
		why = fmt.Sprintf("nobody has confirmed it within %s", t.Within)
		if t.Boot != sinceBoot().boot {
			why = "the host has booted meanwhile"
		}
	}
	f.returned = fmt.Sprintf("the change by %s was taken back at %s: %s", t.Actor, time.Now().UTC().Format(time.TimeOnly+" UTC"), why)
	if t.Here {
		f.n.Event(api.EventConfig, f.n.Config.Name, api.ActorPgha, "the firewall is back at the rules from before (%s): %s", strings.Join(t.What, "; "), why)
	}
}

// startGuard starts the process that takes the trial's rules away if no daemon
// does. It outlives the daemon.
func (f *Firewall) startGuard(id string) error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find own program: %w", err)
	}
	cmd := exec.Command(self, "firewall", "guard", id)
	cmd.Env, cmd.Dir = supervisor.PlainEnv, "/"
	cmd.Stderr = os.Stderr // the journal
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the guard of the firewall's trial: %w", err)
	}
	go func() { _ = cmd.Wait() }() // its end is of no interest
	return nil
}

// Guard waits for the end of the trial with this id, and takes its rules
// away when the daemon has not done so some seconds later. It goes on trying until
// that is done, or ctx ends; where another guard waits for the same, it ends at once.
// What goes wrong is logged.
func Guard(ctx context.Context, p config.Paths, id string, log *slog.Logger) {
	unlock, err := lockTrial(p)
	if errors.Is(err, errGuarded) {
		return
	}
	if err == nil {
		defer unlock()
	}
	said := ""
	for {
		if err != nil && err.Error() != said {
			said = err.Error()
			log.Error("the firewall's change on trial is guarded on", "id", id, "err", err)
		}
		var done bool
		if done, err = guardOnce(ctx, p, id, log); done || !node.Sleep(ctx, guardLook) {
			return
		}
	}
}

// guardOnce says whether the trial with this id needs a guard no more.
func guardOnce(ctx context.Context, p config.Paths, id string, log *slog.Logger) (done bool, err error) {
	t, err := readTrial(p)
	if err != nil {
		return false, err
	}
	if t == nil || t.ID != id {
		return true, nil
	}
	if t.left(sinceBoot()) >= -guardLate {
		return false, nil
	}
	err = takeTrialAway(ctx, p, t, log)
	return err == nil, err
}

// errGuarded says that another process guards the trial.
var errGuarded = errors.New("another process guards the firewall's trial")

// lockTrial makes this process the trial's guard. The lock is the file's, which is
// written once for each trial.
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
			return nil, errGuarded
		}
		return nil, fmt.Errorf("lock firewall's change on trial: %w", err)
	}
	return func() { _ = f.Close() }, nil
}

func takeTrialAway(ctx context.Context, p config.Paths, t *trial, log *slog.Logger) error {
	fw, err := firewall.New(log)
	if err != nil {
		return fmt.Errorf("open nftables: %w", err)
	}
	if err := fw.Apply(ctx, t.Previous); err != nil {
		return err
	}
	log.Warn("no daemon has ended the trial of the firewall's rules: they are taken away", "id", t.ID)
	if err := os.Remove(p.FirewallTrial()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove firewall's change on trial: %w", err)
	}
	return nil
}

func waitsAlready(t *trial, at bootMoment) error {
	return cluster.Refusal(cluster.CodeConflict, "a change of the firewall by %s waits for its confirmation (%s): pgha firewall confirm, pgha firewall cancel, or wait %s",
		t.Actor, strings.Join(t.What, "; "), max(0, t.left(at)).Round(time.Second))
}
