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
	"pgha/internal/base/schedule"
	"pgha/internal/pg/postgres"
)

const (
	slotWatchInterval = 20 * time.Second
	// stalledAfter is the number of checks, two minutes in all, for which a copy may stay behind without moving. Patroni advances
	// it every few seconds, but must read all WAL up to the new position.
	stalledAfter = 6
)

// SlotProblems are the labels of the conditions about slots that can predate an upgrade of pgha, whose old version did not report them.
var SlotProblems = []string{api.CodeSlotCopyStalled.Label(), api.CodeSlotPluginBlocked.Label()}

// logicalSlotsJob reports logical slots whose plugin this node blocks, and copies that do not advance.
func (m *Manager) logicalSlotsJob() schedule.Job {
	var lagging laggingCopies
	hasSlots := func() bool { return len(declaredLogicalSlots(m.n.World().View.Config)) > 0 }
	forget := func() {
		lagging = nil
		m.clearUnless(hasSlots() && m.serverResponds(), api.CodeSlotCopyStalled, api.CodeSlotPluginBlocked)
	}
	run := func(ctx context.Context) error {
		if !m.serverResponds() { // not in While, or each late probe would restart the count
			forget()
			return nil
		}
		next, err := m.checkLogicalSlots(ctx, lagging)
		if err != nil { // other conditions report a server that does not answer
			return err
		}
		lagging = next
		remedy := "on " + m.n.Config.Name + ": pgha logs patroni"
		m.n.RecordCondition(api.Condition{Code: api.CodeSlotCopyStalled, Remedy: remedy}, lagging.stalledError())
		return nil
	}
	return schedule.Job{Name: "check logical slots", While: hasSlots, Every: slotWatchInterval, WaitFirst: true, Run: run, Stop: forget}
}

// checkLogicalSlots reports blocked plugins, and returns the copies that are behind now.
func (m *Manager) checkLogicalSlots(ctx context.Context, before laggingCopies) (laggingCopies, error) {
	ctx, cancel := context.WithTimeout(ctx, slotWatchInterval)
	defer cancel()
	if err := m.n.ReadLocalPostgres(ctx, func(conn *pgx.Conn) error { return m.reportBlockedPlugins(ctx, conn) }); err != nil {
		return nil, err
	}
	leader := m.n.World().View.Leader
	if leader == m.n.Config.Name {
		return laggingCopies{}, nil
	}
	originals, err := m.slotPositionsOn(ctx, leader)
	if err != nil {
		return nil, err
	}
	var copies map[string]uint64
	err = m.n.ReadLocalPostgres(ctx, func(conn *pgx.Conn) (err error) {
		copies, err = postgres.LogicalSlotPositions(ctx, conn)
		return err
	})
	return before.next(originals, copies), err
}

func (m *Manager) reportBlockedPlugins(ctx context.Context, conn *pgx.Conn) error {
	blocked, err := postgres.ReadBlockedSlots(ctx, conn)
	if err != nil {
		return err
	}
	var problem error
	if blocked.Enforced && len(blocked.Slots) > 0 {
		problem = errors.New(api.Printable(blocked.Message()))
	}
	remedy := "if you trust them: " + api.Printable(blocked.Command())
	m.n.RecordCondition(api.Condition{Code: api.CodeSlotPluginBlocked, Remedy: remedy}, problem)
	return nil
}

// slotPositionsOn asks a node's PostgreSQL. The positions that Patroni publishes will not do: copies also stall if those are stale.
func (m *Manager) slotPositionsOn(ctx context.Context, name string) (map[string]uint64, error) {
	member, err := m.n.Member(name)
	if err != nil {
		return nil, err
	}
	conn, err := m.n.ConnectPostgres(ctx, member, "postgres")
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	return postgres.LogicalSlotPositions(ctx, conn)
}

// laggingCopies holds, by name, the copies that are behind the primary's slots. The copy of an idle slot is not among them.
type laggingCopies map[string]laggingCopy

type laggingCopy struct {
	position uint64
	unmoved  int // the number of checks since it was first behind at that position
}

// next returns the state after a check has found these positions.
func (l laggingCopies) next(originals, copies map[string]uint64) laggingCopies {
	lagging := laggingCopies{}
	for name, position := range copies {
		if position >= originals[name] {
			continue
		}
		now := laggingCopy{position: position}
		if before, known := l[name]; known && before.position == position {
			now.unmoved = before.unmoved + 1
		}
		lagging[name] = now
	}
	return lagging
}

func (l laggingCopies) stalledError() error {
	var names []string
	for name, c := range l {
		if c.unmoved >= stalledAfter {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return fmt.Errorf("the copy of the logical slot %s does not advance: it retains WAL, holds back the primary's VACUUM of catalogs, "+
		"and would repeat old changes after a failover", strings.Join(names, ", "))
}
