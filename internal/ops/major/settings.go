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

// decideSettings takes out of the cluster's settings what the version that serves has not, as
// none could be changed otherwise, and has the way back bring them again. It names what it has
// changed.
func decideSettings(c course, set map[string]string) (next map[string]string, changed []string) {
	next = maps.Clone(set)
	for _, name := range slices.Sorted(maps.Keys(c.Lacks)) {
		_, is := set[name]
		switch {
		case is && (c.Phase == phaseCopy || c.Phase == phaseKept):
			delete(next, name)
			changed = append(changed, fmt.Sprintf("postgresql.%s is gone: PostgreSQL %d has no such setting", name, c.To))
		case !is && c.Phase == phaseFollow:
			if next == nil {
				next = map[string]string{}
			}
			next[name] = c.Lacks[name]
			changed = append(changed, fmt.Sprintf("postgresql.%s=%s, as before PostgreSQL %d", name, c.Lacks[name], c.To))
		}
	}
	return next, changed
}

// settings brings the cluster's to the version that serves.
func (m *Majors) settings(ctx context.Context, c course) error {
	if len(c.Lacks) == 0 {
		return nil
	}
	return m.changeSettings(ctx, func(set map[string]string) (map[string]string, []string, error) {
		next, changed := decideSettings(c, set)
		return next, changed, nil
	})
}

// prune takes out of the cluster's settings what was set for the new version, and this node's
// does not know after the way back.
func (m *Majors) prune(ctx context.Context, c course) error {
	self, err := m.n.Member(m.n.Config.Name)
	if err != nil {
		return err
	}
	return m.changeSettings(ctx, func(set map[string]string) (next map[string]string, changed []string, err error) {
		trial := programs.SettingsTrial{Settings: m.n.World().Settings}
		next = maps.Clone(set)
		for trial.Settings.Postgres = next; ; {
			v, err := programs.TrySettingsTask.On(ctx, m.n, self, trial)
			if err != nil {
				return nil, nil, err
			}
			name := unknownIn(v.Refusal, next)
			if name == "" {
				return next, changed, nil
			}
			delete(next, name)
			changed = append(changed, fmt.Sprintf("postgresql.%s is gone: PostgreSQL %d has no such setting", name, c.From))
		}
	})
}

// unknownIn names the setting that PostgreSQL refuses as unknown, if it is one of these.
func unknownIn(refusal string, set map[string]string) string {
	if found := unknownRE.FindStringSubmatch(refusal); found != nil {
		for name := range set {
			if strings.EqualFold(name, found[1]) {
				return name
			}
		}
	}
	return ""
}

// changeSettings changes the cluster's settings of PostgreSQL, if there is anything to change.
func (m *Majors) changeSettings(ctx context.Context, decide func(map[string]string) (next map[string]string, changed []string, err error)) error {
	store, err := m.n.Store()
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
		m.n.Event(api.EventConfig, "", api.ActorPgha, "change %d of the settings: %s", change.ID, strings.Join(changed, "; "))
	}
	return err
}
