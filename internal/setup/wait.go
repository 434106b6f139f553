package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// waitStatus polls the local daemon until done returns true. The string from done names the unmet condition, for the progress
// output and for the error after a timeout. limit is the longest time without progress of a copy or a recovery.
func (s *Setup) waitStatus(ctx context.Context, limit time.Duration, done func(api.Status) (bool, string)) (api.Status, error) {
	ctx, cancel := stall.WithLimit(ctx, limit)
	defer cancel()
	local, missing := api.NewLocal(s.Paths), "waiting for the daemon to start"
	startup, daemon := newStartupWatch(), daemonWatch{}
	for {
		attempt, stop := context.WithTimeout(ctx, 10*time.Second)
		status, err := local.Status(attempt)
		stop()
		switch {
		case err == nil:
			if s.Foreground != nil {
				s.Unlock(nil) // any earlier, the next command would start a second daemon
			}
			var ok bool
			if ok, missing = done(status); ok {
				return status, nil
			}
			if err := startup.observe(ctx, s, status, missing); err != nil {
				return status, err
			}
		case s.hasUnitFailed(ctx, &daemon):
			return status, s.Diagnose(ctx)
		case !errors.Is(err, api.ErrNotRunning) && ctx.Err() == nil:
			missing = err.Error()
		}
		s.Progress("%s", waitingText(missing))
		if !poll.Sleep(ctx, 300*time.Millisecond) {
			return status, endOfWait(ctx, missing, startup.status.SeenBy != "")
		}
	}
}

// hasUnitFailed is false while systemd does not answer, which a busy host can cause.
func (s *Setup) hasUnitFailed(ctx context.Context, watch *daemonWatch) bool {
	if s.Foreground != nil {
		return false // its exit ends the command
	}
	unit, err := s.sys.unitState(ctx)
	return err == nil && watch.hasFailed(unit, time.Now())
}

// endOfWait returns the error for a wait whose context has ended. Only a daemon that has answered is known to continue.
func endOfWait(ctx context.Context, missing string, hasAnswered bool) error {
	reason := context.Cause(ctx)
	if !errors.Is(ctx.Err(), context.DeadlineExceeded) && !errors.Is(reason, stall.ErrStalled) {
		reason = errors.New("interrupted")
	}
	if !hasAnswered {
		return fmt.Errorf("%w (%s). To see why: pgha status", reason, missing)
	}
	return fmt.Errorf("%w (%s). Startup continues in the background: pgha status, pgha logs", reason, missing)
}

// postgresLabel precedes the state of PostgreSQL in an unmet condition.
const postgresLabel = "PostgreSQL: "

// waitingText adds the prefix "waiting", unless the daemon has done so. Patroni is unreachable during every normal start, so only
// the error after a timeout reports that state.
func waitingText(condition string) string {
	if strings.Contains(condition, postgresLabel+node.StatePatroniUnreachable) {
		return "starting PostgreSQL"
	}
	if strings.HasPrefix(condition, "waiting ") {
		return condition
	}
	return "waiting: " + condition
}

// waitWritable waits until the first node of a new cluster accepts writes.
func (s *Setup) waitWritable(ctx context.Context) (api.Status, error) {
	return s.waitStatus(ctx, 10*time.Minute, isWritable)
}

// waitJoined waits until a new node has copied the data and is active in the cluster.
func (s *Setup) waitJoined(ctx context.Context, role cluster.NodeRole) (api.Status, error) {
	status, err := s.waitStatus(ctx, time.Hour, func(st api.Status) (bool, string) { return hasJoined(st, role) })
	if err != nil {
		return status, err
	}
	s.Progress("this node is part of cluster %q", status.Cluster)
	// The etcd learners become voters and the replica becomes synchronous a few seconds later. The operator reads the verdict next,
	// so wait for that too, but do not fail.
	final, err := s.waitStatus(ctx, time.Minute, func(st api.Status) (bool, string) { return st.Survives || missingMember(st), st.Verdict })
	if err == nil {
		status = final
	}
	return status, nil
}

// isWritable reports whether the local node accepts writes, and otherwise the unmet condition.
func isWritable(s api.Status) (ok bool, missing string) {
	missing = strings.Join(s.Problems, "; ")
	if s.Leader == "" || s.Leader != s.SeenBy {
		return false, cmp.Or(missing, s.Waiting, postgresState(s), s.Verdict)
	}
	// The gate opens shortly after the promotion.
	return s.Gate != nil && s.Gate.Open && s.Gate.Owner == s.Leader, cmp.Or(missing, "waiting until PostgreSQL accepts writes")
}

// isActive reports whether the local node performs its role, and otherwise the unmet condition.
func isActive(s api.Status, role cluster.NodeRole) (bool, string) {
	switch m := localMember(s); {
	case m.Name == "", s.Waiting != "":
		return false, cmp.Or(s.Waiting, s.Verdict)
	case role == cluster.RoleWitness:
		return m.Etcd != "none" && s.Leader != "", "waiting for this node to join etcd"
	case m.Postgres == "primary", m.Postgres == "replica":
		return true, ""
	default:
		return false, postgresLabel + cmp.Or(m.StartFailure, m.State, "starting")
	}
}

// hasJoined is isActive for a new node, whose replica must also have caught up. Other problems, such as an idle replication slot,
// may last indefinitely and do not delay the join.
func hasJoined(s api.Status, role cluster.NodeRole) (bool, string) {
	done, missing := isActive(s, role)
	m := localMember(s)
	if m.Name == "" || s.Waiting != "" {
		return done, missing
	}
	if role != cluster.RoleWitness {
		// From a busy or distant primary, WAL is always in transit.
		done = m.Postgres == "replica" && (m.LagBytes == 0 || m.Sync && !m.NotStreaming || m.Remote && !m.RecoveryPoint.IsZero())
		missing = "waiting for the copy of the data (" + postgresLabel + cmp.Or(m.StartFailure, m.State, "starting") + ")"
	}
	return done, cmp.Or(strings.Join(s.Problems, "; "), missing)
}

// missingMember reports whether the cluster needs another node before it can survive the loss of one.
func missingMember(s api.Status) bool {
	members, data := 0, 0
	for _, m := range s.Members {
		if m.Remote {
			continue
		}
		members++
		if m.Role == cluster.RoleData {
			data++
		}
	}
	return members < 3 || data < 2
}

// localMember returns the status of the local node, or the zero value if it is not listed yet.
func localMember(s api.Status) api.MemberStatus { return memberNamed(s, s.SeenBy) }

func memberNamed(s api.Status, name string) api.MemberStatus {
	for _, m := range s.Members {
		if m.Name == name {
			return m
		}
	}
	return api.MemberStatus{}
}

func postgresState(s api.Status) string {
	m := localMember(s)
	if m.State == "" {
		return ""
	}
	return postgresLabel + cmp.Or(m.StartFailure, m.State)
}
