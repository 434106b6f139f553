package databases

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// followSlots has the logical slots that clients made go with the primary, and tells
// of those that would not. before are the slots of the look before this one.
func (d *Databases) followSlots(ctx context.Context, before, now []postgres.Slot, primary bool) {
	w := d.n.World()
	if !w.ViewFresh || w.View.Config == nil {
		return
	}
	if !primary {
		missing := missingSlots(w.View.Config, now)
		// A restored primary starts as a standby. Its slots are lost, and no copy will arrive.
		if w.Restoring != nil || w.View.Leader == d.n.Config.Name || len(d.n.DataNodes()) == 1 {
			missing = nil
		}
		d.n.ProblemContext(ctx, api.CodeLogicalSlots, notCopied(d.n.Config.Name, missing))
		d.n.ProblemContext(ctx, api.CodeClientSlots, nil) // the primary says it
		return
	}
	d.n.ProblemContext(ctx, api.CodeLogicalSlots, errors.Join(lostSlots(now, w.Members), nodesSlots(now, w.Members), d.startsWith(w, now)))
	if w.View.Leader != d.n.Config.Name || !d.host.Owns() {
		return
	}
	err := d.dropGone(ctx, w, now)
	if patch := slotPatch(w.View.Config, before, now); patch != nil && err == nil {
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		err = d.n.PatroniAt(w, d.n.Config.Address, d.n.Config.Ports.Patroni).PatchConfig(ctx, patch)
		d.n.Log.Info("logical slots have changed", "patch", patch, "err", err)
		d.n.Wake()
	}
	d.n.ProblemContext(ctx, api.CodeClientSlots, err)
}

func notCopied(self string, missing []string) error {
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("%s has no copy of the logical slot %s yet: if it took over now, whoever reads from it would have to begin again", self, strings.Join(missing, ", "))
}

// lostSlots tells of slots that are of no use any more. Those of members are the
// cluster's own matter.
func lostSlots(slots []postgres.Slot, members []cluster.Member) error {
	var errs []error
	for _, s := range slots {
		if s.Lost && !slices.ContainsFunc(members, func(m cluster.Member) bool { return patroni.SlotName(m.Name) == s.Name }) {
			errs = append(errs, fmt.Errorf("slot %s is lost: its reader was away for more WAL than max_slot_wal_keep_size, and must begin again. Drop it: pgha psql -c \"SELECT pg_drop_replication_slot('%s')\"", s.Name, s.Name))
		}
	}
	return errors.Join(errs...)
}

// nodesSlots tells of clients' slots that have the name of a node's. There is room for
// one while that node is the primary, or was away for so long that its own was given up.
func nodesSlots(slots []postgres.Slot, members []cluster.Member) error {
	var errs []error
	for _, s := range slots {
		i := slices.IndexFunc(members, func(m cluster.Member) bool { return m.Role == cluster.RoleData && patroni.SlotName(m.Name) == s.Name })
		if i >= 0 && s.Logical() && !s.Temporary {
			errs = append(errs, fmt.Errorf("a client made the logical slot %s, which the node %s needs for itself to follow a primary; it does not outlive a failover. Let its reader have one by another name, and drop it: pgha psql -c \"SELECT pg_drop_replication_slot('%s')\"", s.Name, members[i].Name, s.Name))
		}
	}
	return errors.Join(errs...)
}

// startsWith tells of logical slots with which PostgreSQL will not start again,
// because they were made after wal_level was taken back.
func (d *Databases) startsWith(w node.World, slots []postgres.Slot) error {
	values, _ := patroni.SharedParameters(w.View.Config, d.host.Patroni(w))
	i := slices.IndexFunc(slots, func(s postgres.Slot) bool { return s.Logical() && !s.Temporary })
	if i < 0 || values["wal_level"] == "logical" {
		return nil
	}
	return fmt.Errorf("PostgreSQL does not start again with wal_level=%s and the logical slot %s: pgha config set %swal_level=logical", values["wal_level"], slots[i].Name, config.ParameterPrefix)
}

// dropGone drops the slots of former members, which Patroni leaves alone as it does
// those of clients.
func (d *Databases) dropGone(ctx context.Context, w node.World, slots []postgres.Slot) error {
	gone := w.FormerSlots(d.host.Lost())
	declared, _ := w.View.Config["slots"].(map[string]any)
	var names []string
	for _, s := range slots {
		if _, is := declared[s.Name]; !is && gone[s.Name] && !s.Logical() && !s.Active {
			names = append(names, s.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	c, err := d.n.ConnectLocalPostgres(ctx)
	if err == nil {
		defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
		_, err = c.Exec(ctx, `SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_type = 'physical' AND NOT active AND slot_name = ANY($1)`, names)
	}
	if err != nil {
		return fmt.Errorf("drop the slots of former members: %w", err)
	}
	d.n.Log.Info("dropped the slots of former members", "slots", names)
	return nil
}

// giveTime lets roles that read changes be silent for a minute. A member that is
// silent for seconds is lost; a subscriber only waits for a lock, and would be sent
// the same transaction over and over. A role's own setting stays.
func giveTime(ctx context.Context, c *pgx.Conn) error {
	rows, err := c.Query(ctx, `SELECT format('ALTER ROLE %I SET wal_sender_timeout = ''1min''', rolname) FROM pg_catalog.pg_roles r
WHERE rolcanlogin AND (rolreplication OR rolsuper) AND NOT rolname = ANY($1)
  AND NOT EXISTS (SELECT FROM pg_catalog.pg_db_role_setting s, unnest(setconfig) c WHERE setrole = r.oid AND c LIKE 'wal\_sender\_timeout=%')`,
		[]string{patroni.Superuser, patroni.ReplicationUser, patroni.RewindUser, patroni.MonitorUser})
	var statements []string
	if err == nil {
		statements, err = pgx.CollectRows(rows, pgx.RowTo[string])
	}
	if len(statements) > 0 { // a standby that is away must not hold this up
		statements = append([]string{"SET synchronous_commit = local"}, statements...)
	}
	for _, s := range statements {
		if err == nil {
			_, err = c.Exec(ctx, s)
		}
	}
	if err != nil {
		return fmt.Errorf("give roles that replicate their time: %w", err)
	}
	return nil
}

// impostorTold is for how long it is told that somebody took a member's name.
const impostorTold = time.Minute

// endImpostors ends, until ctx ends, the connections of replication clients that call
// themselves by a member's name. PostgreSQL knows standbys by that name alone, and would
// take their word that a commit is safe.
func (d *Databases) endImpostors(ctx context.Context) {
	last := time.Duration(0)
	d.host.Watcher.Follow(ctx, func(p postgres.Probe) { last = d.endShown(ctx, p, last) })
}

// endShown ends those that p shows. last is when the last one was ended, as it returns.
func (d *Databases) endShown(ctx context.Context, p postgres.Probe, last time.Duration) time.Duration {
	const part = api.CodeReplicationClients
	members := d.n.World().Members
	s, found := impostor(p.Replicas, members)
	if !found {
		if last != 0 && p.At-last > impostorTold {
			d.n.ProblemContext(ctx, part, nil)
			return 0
		}
		return last
	}
	err := func() error {
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		c, err := d.n.ConnectLocalPostgres(ctx)
		if err != nil {
			return err
		}
		defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
		_, err = c.Exec(ctx, `SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE application_name = $1 AND usename = $2`, s.Name, s.User)
		return err
	}()
	text := fmt.Sprintf("%s replicates under the name of the node %s, and could confirm commits in its place: its connection is ended each time; give it another application_name (a subscription's is its own name)", s.User, s.Name)
	if err != nil {
		text += fmt.Sprintf(" (this time it failed: %v)", err)
	}
	d.n.ProblemContext(ctx, part, errors.New(text))
	return max(p.At, 1)
}

// impostor finds a replication connection with a member's name that is not the
// member's.
func impostor(replicas []postgres.Replica, members []cluster.Member) (postgres.Replica, bool) {
	for _, r := range replicas {
		if r.User != "" && r.User != patroni.ReplicationUser &&
			slices.ContainsFunc(members, func(m cluster.Member) bool { return strings.EqualFold(m.Name, r.Name) }) {
			return r, true
		}
	}
	return postgres.Replica{}, false
}
