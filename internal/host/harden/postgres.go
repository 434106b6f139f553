package harden

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"pgha/internal/base/pgsession"
)

// Postgres accesses the cluster of which this host is a data node. Queries run read-only as the superuser.
type Postgres interface {
	// Query runs a query on this node's server. The default database is postgres.
	Query(ctx context.Context, database, query string) ([][]string, error)
	// QueryAllNodes runs a query on every data node and returns the rows by node name. It omits unresponsive nodes and fails if
	// none responds.
	QueryAllNodes(ctx context.Context, query string) (map[string][][]string, error)
	// Parameters returns the cluster-wide parameters that the operator has set.
	Parameters(ctx context.Context) (map[string]string, error)
	// SetParameters sets cluster-wide parameters in one settings change and waits for the nodes to apply it. A nil value restores
	// the default.
	SetParameters(ctx context.Context, parameters map[string]*string) error
}

func skipWithoutPostgres(h *Host) string {
	if h.Postgres == nil {
		return "not a data node of a running cluster"
	}
	return ""
}

// Parameter is a PostgreSQL parameter and its desired value.
type Parameter struct {
	Name, Value string
	// OK reports whether a value from pg_settings is acceptable. If nil, only Value is.
	OK func(string) bool
}

func (p Parameter) accepts(value string) bool {
	if p.OK != nil {
		return p.OK(value)
	}
	return value == p.Value
}

// Parameters sets PostgreSQL parameters on all nodes in one change of the cluster settings, where they remain visible and
// editable. Revert restores the operator's previous values.
type Parameters struct {
	Name  string // unique name
	Wants []Parameter
}

// Key implements Item.
func (p Parameters) Key() string { return "postgres " + p.Name }

// Wanted implements Item.
func (p Parameters) Wanted() string {
	var all []string
	for _, w := range p.Wants {
		all = append(all, w.Name+" = "+w.Value)
	}
	return strings.Join(all, ", ") + " on all nodes"
}

// Inspect implements Item. A value pending a restart counts as set.
func (p Parameters) Inspect(ctx context.Context, h *Host) (string, bool, error) {
	found, mismatches, err := p.findMismatches(ctx, h)
	return found, len(mismatches) == 0, err
}

func (p Parameters) findMismatches(ctx context.Context, h *Host) (found string, mismatches []Parameter, err error) {
	configured, err := h.Postgres.Parameters(ctx)
	if err != nil {
		return "", nil, err
	}
	nodes, err := h.Postgres.QueryAllNodes(ctx, "SELECT name, setting, pending_restart::text FROM "+pgsession.Configured)
	if err != nil {
		return "", nil, err
	}
	var details []string
	for _, w := range p.Wants {
		bad := false
		for _, node := range slices.Sorted(maps.Keys(nodes)) {
			i := slices.IndexFunc(nodes[node], func(row []string) bool { return row[0] == w.Name })
			value := "not known"
			if i >= 0 {
				value = nodes[node][i][1]
			}
			text := fmt.Sprintf("%s is %q on %s", w.Name, value, node)
			switch {
			case i >= 0 && w.accepts(value):
			case configured[w.Name] == w.Value && (i < 0 || nodes[node][i][2] == "true"):
				text += " (change pending a restart)"
			default:
				bad = true
			}
			details = append(details, text)
		}
		if bad {
			mismatches = append(mismatches, w)
		}
	}
	return strings.Join(details, ", "), mismatches, nil
}

func (p Parameters) service() *Service { return nil }

func (p Parameters) save(ctx context.Context, h *Host) (systemState, error) {
	_, mismatches, err := p.findMismatches(ctx, h)
	if err != nil {
		return systemState{}, err
	}
	var names []string
	for _, w := range mismatches {
		names = append(names, w.Name)
	}
	original, err := h.encodeParameters(ctx, names)
	return systemState{Kind: "postgres", Name: p.Name, Original: original}, err
}

func (p Parameters) apply(ctx context.Context, h *Host) error {
	_, mismatches, err := p.findMismatches(ctx, h)
	if err != nil {
		return err
	}
	change := map[string]*string{}
	for _, w := range mismatches {
		change[w.Name] = &w.Value
	}
	return h.Postgres.SetParameters(ctx, change)
}

// encodeParameters returns the configured values of the named parameters as JSON for the record, with null for defaults.
func (h *Host) encodeParameters(ctx context.Context, names []string) (string, error) {
	configured, err := h.Postgres.Parameters(ctx)
	if err != nil {
		return "", err
	}
	values := map[string]*string{}
	for _, name := range names {
		values[name] = nil
		for have, value := range configured {
			if strings.EqualFold(have, name) {
				values[name] = &value
			}
		}
	}
	text, err := json.Marshal(values)
	if err != nil {
		return "", fmt.Errorf("write parameters: %w", err)
	}
	return string(text), nil
}

func decodeParameters(text string) (map[string]*string, error) {
	values := map[string]*string{}
	if err := json.Unmarshal([]byte(text), &values); err != nil {
		return nil, fmt.Errorf("read parameters %q: %w", text, err)
	}
	return values, nil
}

// currentParameters returns the current values of the parameters in s. Without access to the cluster it assumes no change, so
// that other entries can be reverted.
func (h *Host) currentParameters(ctx context.Context, s systemState) (string, error) {
	if h.Postgres == nil {
		return s.Applied, nil
	}
	values, err := decodeParameters(s.Original)
	if err != nil {
		return "", err
	}
	return h.encodeParameters(ctx, slices.Collect(maps.Keys(values)))
}

// restoreParameters restores the operator's previous values.
func (h *Host) restoreParameters(ctx context.Context, s systemState) error {
	if h.Postgres == nil {
		return errors.New("cannot revert PostgreSQL parameters because the daemon does not answer: start pgha, then revert again")
	}
	values, err := decodeParameters(s.Original)
	if err != nil {
		return err
	}
	return h.Postgres.SetParameters(ctx, values)
}
