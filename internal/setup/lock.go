package setup

import (
	"context"
	"errors"
	"fmt"

	"pgha/internal/model/config"
)

// Lock checks for root and systemd, and takes the host's setup lock, which is held until the daemon starts. An operator who has lost
// the terminal, or automation after a timeout, may repeat a command that is still running. Lock is idempotent, and every method that
// creates a node calls it.
func (s *Setup) Lock(ctx context.Context) error {
	if err := s.sys.checkRoot(); err != nil {
		return err
	}
	if s.Foreground == nil && !s.sys.hasSystemd() {
		return errors.New("this host was not booted with systemd: run in the foreground with --no-service, " +
			"and start pgha run at each boot")
	}
	return s.awaitLock(ctx)
}

// lockForReset refuses instead of waiting: hours later, a forgotten reset would remove the node that a restore has just completed.
func (s *Setup) lockForReset(ctx context.Context) error {
	if other := config.LastSetup(s.Paths); other.Running && s.lock == nil {
		return fmt.Errorf("%s is running on this host: wait for its end (pgha status), or cancel it with kill %s", other.Command, other.PID)
	}
	return s.awaitLock(ctx)
}

func (s *Setup) awaitLock(ctx context.Context) (err error) {
	if s.DryRun || s.lock != nil {
		return nil
	}
	s.lock, err = config.LockSetup(ctx, s.Paths, s.Command, s.followHolder)
	if err == nil {
		s.Locked()
	}
	return err
}

// followHolder reports the new steps of the command that holds the lock.
func (s *Setup) followHolder() {
	holder := config.LastSetup(s.Paths)
	if !holder.Running { // it has just ended, or its version keeps no log
		s.Progress("waiting for another setup command on this host to finish")
		return
	}
	shown := min(len(s.followed.Steps), len(holder.Steps))
	if holder.PID != s.followed.PID {
		s.Progress("following %s, which is running on this host; to cancel it, press Ctrl-C and run: kill %s", holder.Command, holder.PID)
		shown = 0
	}
	for _, step := range holder.Steps[shown:] {
		s.Progress("%s", step)
	}
	s.followed = holder
}

// Progress reports one step, and records it for an operator who has lost the terminal.
func (s *Setup) Progress(format string, args ...any) {
	if s.lock != nil {
		s.lock.RecordStep(fmt.Sprintf(format, args...))
	}
	s.Prompter.Progress(format, args...)
}

// Unlock records the result and releases the setup lock, if it is held.
func (s *Setup) Unlock(result error) {
	if s.lock != nil {
		s.lock.Release(result)
		s.lock = nil
	}
}
