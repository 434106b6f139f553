package gatekeeper

import (
	"context"
	"fmt"

	"pgha/api"
	"pgha/internal/pg/postgres"
)

// reportRoleChanges emits an event for each state change of the local PostgreSQL until ctx is done.
func (k *Keeper) reportRoleChanges(ctx context.Context) {
	var last postgres.Probe
	known := false
	k.deps.Watcher.Follow(ctx, func(p postgres.Probe) {
		if text := roleChangeMessage(last, p); known && text != "" {
			kind := api.EventRole
			if p.Kind == postgres.Gone || p.Kind == postgres.Hung {
				kind = api.EventFault
			}
			if k.deps.Holds.StartsBlocked() {
				text += ", as requested"
			}
			k.n.Event(kind, k.n.Config.Name, api.ActorPgha, "%s", text)
		}
		if isStableState(p.Kind) {
			last, known = p, true
		}
	})
}

func isStableState(k postgres.Kind) bool {
	switch k {
	case postgres.Primary, postgres.Recovery, postgres.Gone, postgres.Hung:
		return true
	}
	return false
}

// roleChangeMessage describes the change between two probes, or returns "".
func roleChangeMessage(last, p postgres.Probe) string {
	if !isStableState(p.Kind) || p.Kind == last.Kind {
		return ""
	}
	switch p.Kind {
	case postgres.Primary:
		if last.Kind == postgres.Hung && last.PID == p.PID {
			return "PostgreSQL answers again, as the primary"
		}
		return fmt.Sprintf("PostgreSQL is the primary, on timeline %d", p.Timeline)
	case postgres.Recovery:
		return "PostgreSQL runs as a replica"
	case postgres.Hung:
		return "PostgreSQL hangs: " + p.Err
	}
	return "PostgreSQL has stopped"
}
