package major

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node/programs"
)

// decideSettings removes the settings that the new version does not support, because they would block all settings changes, and
// restores them after a rollback. changed describes the edits.
func decideSettings(state upgradeState, set map[string]string) (next map[string]string, changed []string) {
	next = maps.Clone(set)
	for _, name := range slices.Sorted(maps.Keys(state.RemovedSettings)) {
		_, present := set[name]
		switch {
		case present && (state.Phase == phaseCopy || state.Phase == phaseAwaitFinish):
			delete(next, name)
			changed = append(changed, fmt.Sprintf("postgresql.%s was removed: PostgreSQL %d has no such setting", name, state.To))
		case !present && state.Phase == phaseRollbackFollow:
			if next == nil {
				next = map[string]string{}
			}
			next[name] = state.RemovedSettings[name]
			changed = append(changed, fmt.Sprintf("postgresql.%s=%s, as before PostgreSQL %d", name, state.RemovedSettings[name], state.To))
		}
	}
	return next, changed
}

// adaptSettings applies decideSettings to the cluster.
func (u *Upgrader) adaptSettings(ctx context.Context, state upgradeState) error {
	if len(state.RemovedSettings) == 0 {
		return nil
	}
	return u.changeSettings(ctx, func(set map[string]string) (map[string]string, []string, error) {
		next, changed := decideSettings(state, set)
		return next, changed, nil
	})
}

// pruneUnknownSettings removes, after a rollback, the settings that only the new version supports.
func (u *Upgrader) pruneUnknownSettings(ctx context.Context, state upgradeState) error {
	self, err := u.n.Member(u.n.Config.Name)
	if err != nil {
		return err
	}
	return u.changeSettings(ctx, func(set map[string]string) (next map[string]string, changed []string, err error) {
		trial := programs.SettingsTrial{Settings: u.n.World().Settings}
		next = maps.Clone(set)
		for trial.Settings.Postgres = next; ; {
			v, err := programs.TrySettingsTask.RunOn(ctx, u.n, self, trial)
			if err != nil {
				return nil, nil, err
			}
			name := findUnknownSetting(v.Refusal, next)
			if name == "" {
				return next, changed, nil
			}
			delete(next, name)
			changed = append(changed, fmt.Sprintf("postgresql.%s was removed: PostgreSQL %d has no such setting", name, state.From))
		}
	})
}

// findUnknownSetting returns the key of set that PostgreSQL refused as unknown, or "".
func findUnknownSetting(refusal string, set map[string]string) string {
	if found := unknownSettingRE.FindStringSubmatch(refusal); found != nil {
		for name := range set {
			if strings.EqualFold(name, found[1]) {
				return name
			}
		}
	}
	return ""
}

// changeSettings stores the PostgreSQL settings that decide returns, if it reports changes.
func (u *Upgrader) changeSettings(
	ctx context.Context, decide func(map[string]string) (next map[string]string, changed []string, err error),
) error {
	store, err := u.n.Store()
	if err != nil {
		return err
	}
	before, rev, err := store.Settings(ctx)
	if err != nil {
		return err
	}
	postgres, changed, err := decide(before.Postgres)
	if err != nil || len(changed) == 0 {
		return err
	}
	next := before
	next.Postgres = postgres
	change, _, err := store.ChangeSettings(ctx, before, next, rev, cluster.SettingsChange{Actor: api.ActorPgha, What: changed})
	if err == nil {
		u.n.Event(api.EventConfig, "", api.ActorPgha, "change %d of the settings: %s", change.ID, strings.Join(changed, "; "))
	}
	return err
}
