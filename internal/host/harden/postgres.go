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

// Postgres is the PostgreSQL of the cluster whose data node this host is. Queries
// run as the superuser and cannot write.
type Postgres interface {
	// Rows runs a query on this node's server, in a database ("" is postgres).
	Rows(ctx context.Context, database, query string) ([][]string, error)
	// Everywhere runs a query on the server of every data node, by the node's name.
	// Nodes that do not answer are left out; it fails when none does.
	Everywhere(ctx context.Context, query string) (map[string][][]string, error)
	// Parameters returns what the operator has set for the whole cluster.
	Parameters(ctx context.Context) (map[string]string, error)
	// Change sets parameters of the whole cluster, as one change of its settings;
	// nil gives one back its default. It returns when the nodes have taken it.
	Change(ctx context.Context, parameters map[string]*string) error
}

// noPostgres is a Needs for what is asked of PostgreSQL.
func noPostgres(h *Host) string {
	if h.Postgres == nil {
		return "no data node of a running cluster"
	}
	return ""
}

// Parameter is a parameter of PostgreSQL, and what it should be.
type Parameter struct {
	Name, Value string
	// OK says whether a value, as pg_settings shows it, is good. Nil: Value alone is.
	OK func(string) bool
}

func (p Parameter) good(value string) bool {
	if p.OK != nil {
		return p.OK(value)
	}
	return value == p.Value
}

// Parameters are parameters of PostgreSQL, the same on all nodes. They are changed
// as one through the cluster's settings, where anybody can see and change them
// further; whatever the operator has set before comes back with revert.
type Parameters struct {
	Name  string // identity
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

// Found implements Item. A value that waits for a restart is as good.
func (p Parameters) Found(ctx context.Context, h *Host) (string, bool, error) {
	found, wrong, err := p.wrong(ctx, h)
	return found, len(wrong) == 0, err
}

func (p Parameters) wrong(ctx context.Context, h *Host) (found string, wrong []Parameter, err error) {
	own, err := h.Postgres.Parameters(ctx)
	if err != nil {
		return "", nil, err
	}
	nodes, err := h.Postgres.Everywhere(ctx, "SELECT name, setting, pending_restart::text FROM "+pgsession.Configured)
	if err != nil {
		return "", nil, err
	}
	var words []string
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
			case i >= 0 && w.good(value):
			case own[w.Name] == w.Value && (i < 0 || nodes[node][i][2] == "true"):
				text += ", and is set from the next restart on"
			default:
				bad = true
			}
			words = append(words, text)
		}
		if bad {
			wrong = append(wrong, w)
		}
	}
	return strings.Join(words, ", "), wrong, nil
}

func (p Parameters) service() *Service { return nil }

func (p Parameters) save(ctx context.Context, h *Host) (system, error) {
	_, wrong, err := p.wrong(ctx, h)
	if err != nil {
		return system{}, err
	}
	var names []string
	for _, w := range wrong {
		names = append(names, w.Name)
	}
	was, err := h.parametersText(ctx, names)
	return system{Kind: "postgres", Name: p.Name, Was: was}, err
}

func (p Parameters) apply(ctx context.Context, h *Host) error {
	_, wrong, err := p.wrong(ctx, h)
	if err != nil {
		return err
	}
	change := map[string]*string{}
	for _, w := range wrong {
		change[w.Name] = &w.Value
	}
	return h.Postgres.Change(ctx, change)
}

// parametersText is what the operator has set of these parameters, null for what
// is at its default, as the record has it.
func (h *Host) parametersText(ctx context.Context, names []string) (string, error) {
	own, err := h.Postgres.Parameters(ctx)
	if err != nil {
		return "", err
	}
	values := map[string]*string{}
	for _, name := range names {
		values[name] = nil
		for have, value := range own {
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

func parametersOf(text string) (map[string]*string, error) {
	values := map[string]*string{}
	if err := json.Unmarshal([]byte(text), &values); err != nil {
		return nil, fmt.Errorf("read parameters %q: %w", text, err)
	}
	return values, nil
}

// ownParameters is what a saved state is about, now. Where the cluster cannot be
// asked it is taken for what was left there, so that all else can be reverted.
func (h *Host) ownParameters(ctx context.Context, s system) (string, error) {
	if h.Postgres == nil {
		return s.Left, nil
	}
	values, err := parametersOf(s.Was)
	if err != nil {
		return "", err
	}
	return h.parametersText(ctx, slices.Collect(maps.Keys(values)))
}

// restoreParameters gives the cluster back what the operator had set.
func (h *Host) restoreParameters(ctx context.Context, s system) error {
	if h.Postgres == nil {
		return errors.New("the parameters of PostgreSQL are the cluster's, and its daemon does not answer here: start pgha, then revert again")
	}
	values, err := parametersOf(s.Was)
	if err != nil {
		return err
	}
	return h.Postgres.Change(ctx, values)
}
