// Package hardenpg gives the hardening rules access to the cluster's PostgreSQL servers and settings.
// Package harden is in a lower layer and cannot call the daemon's API itself.
package hardenpg

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/pgsession"
	"pgha/internal/host/harden"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
)

// queryTimeout limits a connection attempt together with its query.
const queryTimeout = 10 * time.Second

// ApplyFunc changes the cluster's settings.
type ApplyFunc func(context.Context, api.SettingsRequest) error

// clusterPostgres implements harden.Postgres on a data node.
type clusterPostgres struct {
	paths config.Paths
	local *api.Local
	self  string
	nodes map[string]api.MemberStatus // the data nodes
	apply ApplyFunc
}

// Open returns the cluster's PostgreSQL, or nil if this host is not a data node or its daemon does not respond.
func Open(ctx context.Context, paths config.Paths, apply ApplyFunc) harden.Postgres {
	state, err := config.LoadState(paths)
	if err != nil || state.Role != cluster.RoleData {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	p := &clusterPostgres{paths: paths, local: api.NewLocal(paths), nodes: map[string]api.MemberStatus{}, apply: apply}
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

// Query implements harden.Postgres.
func (p *clusterPostgres) Query(ctx context.Context, database, query string) ([][]string, error) {
	return p.queryNode(ctx, p.nodes[p.self], database, query)
}

// QueryAllNodes implements harden.Postgres.
func (p *clusterPostgres) QueryAllNodes(ctx context.Context, query string) (map[string][][]string, error) {
	out := map[string][][]string{}
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(p.nodes)) {
		rows, err := p.queryNode(ctx, p.nodes[name], "", query)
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

// queryNode runs a read-only query on one node. Like pgha psql, it authenticates with the admin certificate.
func (p *clusterPostgres) queryNode(ctx context.Context, m api.MemberStatus, database, query string) ([][]string, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	cert := config.AdminBundlePath(p.paths)
	c, err := pgx.ParseConfig(fmt.Sprintf(
		"sslmode=verify-full sslrootcert='%s' sslcert='%s' sslkey='%s' host=%s port=%s user=postgres dbname=postgres",
		config.CAPath(p.paths), cert, cert, m.Addr, strconv.Itoa(int(m.PostgresPort))))
	if err != nil {
		return nil, fmt.Errorf("prepare connection: %w", err)
	}
	pki.Dir{Path: p.paths.PKI()}.AcceptServerCert(c.TLSConfig)
	if database != "" {
		c.Database = database
	}
	c.RuntimeParams["default_transaction_read_only"] = "on"
	c.RuntimeParams["application_name"] = "pgha harden"
	major := pgsession.LocalMajor(p.paths.PostgresSocket(), p.nodes[p.self].PostgresPort)
	conn, err := pgsession.ConnectPeer(ctx, "PostgreSQL", pgsession.Apply(c), major)
	if err != nil {
		return nil, fmt.Errorf("connect to PostgreSQL: %w", err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	rows, _ := conn.Query(ctx, query)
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

// SetParameters implements harden.Postgres.
func (p *clusterPostgres) SetParameters(ctx context.Context, parameters map[string]*string) error {
	var req api.SettingsRequest
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		c := config.Change{Key: config.ParameterPrefix + name, Op: config.ChangeUnset}
		if value := parameters[name]; value != nil {
			c.Op, c.Value = config.ChangeSet, *value
		}
		req.Changes = append(req.Changes, c)
	}
	if err := p.apply(ctx, req); err != nil {
		return fmt.Errorf("change the cluster's settings: %w", err)
	}
	return nil
}
