package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/pgsession"
	"pgha/internal/host/harden"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

const (
	// hardenConnect bounds a login to PostgreSQL and a query there.
	hardenConnect = 10 * time.Second
	// hardenChange bounds a change of the cluster's settings.
	hardenChange = 5 * time.Minute
)

// clusterPostgres is PostgreSQL as pgha harden sees it from a data node.
type clusterPostgres struct {
	paths config.Paths
	local *api.Local
	self  string
	nodes map[string]api.MemberStatus // the data nodes
	say   func(format string, args ...any)
}

// hardenPostgres returns the cluster's PostgreSQL, or nil where this host is no
// data node or its daemon does not answer. say hears the steps of changes.
func hardenPostgres(ctx context.Context, say func(format string, args ...any)) harden.Postgres {
	paths := config.DefaultPaths()
	state, err := config.LoadState(paths)
	if err != nil || state.Role != cluster.RoleData {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, hardenConnect)
	defer cancel()
	p := &clusterPostgres{paths: paths, local: api.NewLocal(paths), nodes: map[string]api.MemberStatus{}, say: say}
	s, err := p.local.Status(ctx)
	if err != nil {
		return nil
	}
	p.self = s.SeenBy
	for _, m := range s.Members {
		if m.Role == cluster.RoleData {
			p.nodes[m.Name] = m
		}
	}
	if _, ok := p.nodes[p.self]; !ok {
		return nil
	}
	return p
}

// Rows implements harden.Postgres.
func (p *clusterPostgres) Rows(ctx context.Context, database, query string) ([][]string, error) {
	return p.rows(ctx, p.nodes[p.self], database, query)
}

// Everywhere implements harden.Postgres.
func (p *clusterPostgres) Everywhere(ctx context.Context, query string) (map[string][][]string, error) {
	out := map[string][][]string{}
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(p.nodes)) {
		rows, err := p.rows(ctx, p.nodes[name], "", query)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", name, err))
			continue
		}
		out[name] = rows
	}
	if len(out) == 0 {
		return nil, errors.Join(errs...)
	}
	return out, nil
}

// rows logs in as pgha psql does: the certificate is the credential.
func (p *clusterPostgres) rows(ctx context.Context, m api.MemberStatus, database, query string) ([][]string, error) {
	ctx, cancel := context.WithTimeout(ctx, hardenConnect)
	defer cancel()
	cert := config.AdminBundlePath(p.paths)
	c, err := pgx.ParseConfig(fmt.Sprintf("sslmode=verify-full sslrootcert='%s' sslcert='%s' sslkey='%s' host=%s port=%s user=postgres dbname=postgres",
		config.CAPath(p.paths), cert, cert, m.Addr, strconv.Itoa(int(m.PostgresPort))))
	if err != nil {
		return nil, fmt.Errorf("prepare connection: %w", err)
	}
	if database != "" {
		c.Database = database
	}
	c.RuntimeParams["default_transaction_read_only"] = "on"
	c.RuntimeParams["application_name"] = "pgha harden"
	conn, err := pgx.ConnectConfig(ctx, pgsession.Apply(c))
	if err != nil {
		return nil, fmt.Errorf("connect to PostgreSQL: %w", err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	rows, err := conn.Query(ctx, query)
	if err != nil {
		return nil, fmt.Errorf("ask PostgreSQL: %w", err)
	}
	out, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) ([]string, error) {
		values := make([]string, len(row.FieldDescriptions()))
		into := make([]any, len(values))
		for i := range values {
			into[i] = &values[i]
		}
		return values, row.Scan(into...)
	})
	if err != nil {
		return nil, fmt.Errorf("ask PostgreSQL: %w", err)
	}
	return out, nil
}

// Parameters implements harden.Postgres.
func (p *clusterPostgres) Parameters(ctx context.Context) (map[string]string, error) {
	h, err := p.local.SettingsHistory(ctx)
	return h.Now.Postgres, err
}

// Change implements harden.Postgres.
func (p *clusterPostgres) Change(ctx context.Context, parameters map[string]*string) error {
	var req api.SettingsRequest
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		c := config.Change{Key: config.ParameterPrefix + name, Op: config.ChangeUnset}
		if value := parameters[name]; value != nil {
			c.Op, c.Value = config.ChangeSet, *value
		}
		req.Changes = append(req.Changes, c)
	}
	body, err := json.Marshal(req)
	if err != nil {
		return fmt.Errorf("encode request: %w", err)
	}
	id, err := uuid.NewRandom()
	if err != nil {
		return fmt.Errorf("make id of operation: %w", err)
	}
	o := api.OperationRequest{ID: id.String(), Actor: operator(), Timeout: hardenChange, Request: body}
	var answer json.RawMessage
	if err := p.local.Operate(ctx, "config", o, &answer, func(step string) { p.say("%s", step) }); err != nil {
		return fmt.Errorf("change the cluster's settings: %w", err)
	}
	return nil
}
