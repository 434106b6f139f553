//go:build integration || full

package upgrade

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// stateCommands lists the commands of all releases whose output an upgrade must not change.
var stateCommands = []string{"member list", "status", "events -n 0", "config show", "config history", "token list", "user list",
	"db list", "snapshot list", "admin-password", "scrape-token"}

// awaitSettledState returns the printed state of a cluster whose only fault is a node in maintenance. Two readings must agree,
// because a value that a busy machine causes for a moment would never return after the upgrade.
func (u *upgradeSuite) awaitSettledState(t *testing.T, commands []string) map[string]any {
	t.Helper()
	ctx := timeoutContext(t, waitTimeout)
	var state map[string]any
	clustertest.Must(t, testbed.Until(ctx, "status to report only the maintenance", func() (err error) {
		if state, err = u.captureState(ctx, commands); err != nil {
			return err
		}
		if err := checkOnlyMaintenance(state); err != nil {
			return err
		}
		return u.compareState(ctx, state, commands)
	}))
	return state
}

func checkOnlyMaintenance(state map[string]any) error {
	if state["status.health"] != api.Degraded.String() || state["status.survives_loss_of_any_node"] != true {
		return fmt.Errorf("status is %v: %v", state["status.health"], state["status.verdict"])
	}
	for path, v := range state {
		isFault := strings.HasPrefix(path, "status.conditions") && strings.HasSuffix(path, ".severity") && v != string(api.SeverityNote)
		isMaintenance := strings.HasPrefix(path, "status.conditions["+string(api.CodeMaintenance)+"]")
		if isFault && !isMaintenance || v == "unreachable" { // each command queries the nodes, and a node may answer late
			return fmt.Errorf("%s is %v", path, v)
		}
	}
	return nil
}

// awaitStatePreserved waits until the commands print the state in before.
func (u *upgradeSuite) awaitStatePreserved(t *testing.T, before map[string]any, commands []string) {
	t.Helper()
	ctx := timeoutContext(t, waitTimeout)
	clustertest.Must(t, testbed.Until(ctx, "the stored state", func() error { return u.compareState(ctx, before, commands) }))
}

func (u *upgradeSuite) compareState(ctx context.Context, before map[string]any, commands []string) error {
	current, err := u.captureState(ctx, commands)
	if err != nil {
		return err
	}
	return checkStatePreserved(before, current)
}

// captureState runs the commands and returns every value of their JSON output, keyed by path.
func (u *upgradeSuite) captureState(ctx context.Context, commands []string) (map[string]any, error) {
	state := map[string]any{}
	for _, command := range commands {
		out, err := u.Pgha(ctx, "n1", append(strings.Fields(command), "--json")...)
		if err != nil && command != "status" { // status exits nonzero during maintenance
			return nil, err
		}
		if strings.HasPrefix(command, "events") { // one JSON object per line
			out = "[" + strings.ReplaceAll(strings.TrimSpace(out), "\n", ",") + "]"
		}
		var v any
		if err := json.Unmarshal([]byte(out), &v); err != nil {
			return nil, fmt.Errorf("decode the output of pgha %s: %w: %s", command, err, out)
		}
		flattenJSON(state, command, v)
	}
	return state, nil
}

// flattenJSON adds the leaves of v to state. List elements are keyed by their identifying fields, not by index.
func flattenJSON(state map[string]any, path string, v any) {
	switch v := v.(type) {
	case map[string]any:
		if v["where"] == "default" || v["where"] == "sized" {
			return // chosen by pgha, so a new version may change it
		}
		for key, x := range v {
			flattenJSON(state, path+"."+key, x)
		}
	case []any:
		for _, x := range v {
			name := fmt.Sprintf("[%v]", x)
			if object, ok := x.(map[string]any); ok {
				name = ""
				for _, key := range identifyingFields(path) {
					if object[key] != nil {
						name += fmt.Sprintf("[%v]", object[key])
					}
				}
			}
			flattenJSON(state, path+name, x)
		}
	default:
		state[path] = v
	}
}

// identifyingFields returns the fields that tell the elements of the list at path apart.
func identifyingFields(path string) []string {
	switch path {
	case "status.conditions":
		return []string{"code", "node", "subject"}
	case "notify list":
		return []string{"name", "node"}
	}
	return []string{"id", "label", "name", "key", "where", "role", "file", "kind", "at"}
}

var (
	// volatilePaths matches values that change with time or version.
	volatilePaths = regexp.MustCompile(`^status(\.at|\.verdict|\.promise\.text|\.gate\..*)$` +
		`|\.(version|lsn|lag_bytes|bytes|connections|help|made)$|\.children.*\.(reason|pid|since|restarts|adopted)$` +
		`|\.certificates\[postgres]\.`)
	// transientPaths matches values that may disappear.
	transientPaths = regexp.MustCompile(`^status\.(to_do|conditions|gate|waiting|problems)` +
		`|\.members.*\.(etcd_leader|waiting|problems|settings_pending)`)
	// ignoredPaths matches measurements, progress and wording, which may both change and disappear.
	ignoredPaths = regexp.MustCompile(`^status\.backups\.(restorable_to|looked|waiting|waiting_since|disk_lasts|reach\..*)$` +
		`|^status\.(operations|next_steps)|^status\.members.*\.(claims|work\.|recovery\.|repository\.)` +
		`|^status\.members.*\.(usage\.(disk_free|database_bytes|connections)|contact\.(gaps.*|problem)|recovery_point)$` +
		`|^status\.members.*\.(unreplayed_bytes|replay_stalled_seconds|replays|unseen_databases|silent_databases.*)$` +
		`|^status\.conditions.*\.(message|remedy|text)$|^notify list.*\.(delivered|queued|error)$`)
	// replacedSnapshots matches the snapshots of changes. Each start of a daemon saves one, and deletes the oldest.
	replacedSnapshots = regexp.MustCompile(`^snapshot list\[[^]]*-change`)
)

// checkStatePreserved returns an error for each value in before that is unexpectedly missing or different in current.
func checkStatePreserved(before, current map[string]any) error {
	var errs []error
	for _, path := range slices.Sorted(maps.Keys(before)) {
		v, ok := current[path]
		switch {
		case ignoredPaths.MatchString(path), !ok && replacedSnapshots.MatchString(path):
		case !ok && !transientPaths.MatchString(path):
			errs = append(errs, fmt.Errorf("%s is missing: it was %v", path, before[path]))
		case ok && v != before[path] && !volatilePaths.MatchString(path):
			errs = append(errs, fmt.Errorf("%s is %v: it was %v", path, v, before[path]))
		}
	}
	return errors.Join(errs...)
}
