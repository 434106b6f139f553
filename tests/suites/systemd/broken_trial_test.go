//go:build full

package systemd_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/apt"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

const (
	// promisedTime is how long status may take to name the item.
	promisedTime = time.Minute
	// shutdownTime is how long a host may take to restart before its power is cut.
	shutdownTime = 45 * time.Second
)

// The outcomes of a case.
const (
	healed   = "healed"   // without a command
	repaired = "repaired" // by the printed commands
	harmless = "harmless" // the item is optional, and the cluster works without it
	absent   = "absent"   // the host does not have the item
	failed   = "failed"
)

// brokenResult is the verdict on one case.
type brokenResult struct {
	name, outcome     string
	commands, seconds int
	reason            string
}

// String returns one line with tabs between the fields.
func (r brokenResult) String() string {
	reason := strings.Join(strings.Fields(r.reason), " ")
	return fmt.Sprintf("%s\t%s\t%d commands\t%d s\t%s", r.name, r.outcome, r.commands, r.seconds, reason)
}

// brokenTrial breaks a host of a healthy cluster, and judges the recovery.
type brokenTrial struct {
	brokenCase
	t          *testing.T
	cs         *clusterSuite
	host       *machine.Machine
	pool       *x509.CertPool
	limit      time.Duration // for status to name the item
	transcript transcript
	// leftDamage is set if the cluster is unfit for another case.
	leftDamage bool
}

func newBrokenTrial(t *testing.T, cs *clusterSuite, c brokenCase, limit time.Duration) *brokenTrial {
	return &brokenTrial{brokenCase: c, t: t, cs: cs, host: cs.witness, limit: limit, transcript: transcript{start: time.Now()}}
}

// prepare waits for a healthy cluster, chooses the host, and commits a row.
func (bt *brokenTrial) prepare(ctx context.Context) error {
	if err := bt.newOperator().recoverCluster(ctx); err != nil {
		return err
	}
	status, err := fetchStatus(ctx, bt.cs.witness)
	if err != nil {
		return err
	}
	for _, m := range []*machine.Machine{bt.cs.n1, bt.cs.n2} {
		if bt.role != onWitness && (m.Name() == status.Leader) == (bt.role == onPrimary) {
			bt.host = m
		}
	}
	bt.pool = certPool(bt.t, bt.cs.witness)
	return bt.retry(ctx, "a commit", func(ctx context.Context) error { return bt.commit(ctx, bt.cs.n1) })
}

// run tries the case, and then removes what is left of the fault.
func (bt *brokenTrial) run(ctx context.Context) brokenResult {
	result := brokenResult{name: bt.String(), outcome: absent}
	if err := bt.prepare(ctx); err != nil {
		bt.leftDamage = true
		return brokenResult{name: bt.String(), outcome: failed, reason: "before the fault: " + err.Error()}
	}
	if _, err := bt.host.Run(ctx, "sh", "-ec", `rm -rf "$0"; mkdir "$0"; cd "$0"; `+bt.exists, faultDir); err != nil {
		return result
	}
	op := bt.newOperator()
	err := bt.breakHost(ctx)
	if err == nil {
		result.outcome, err = bt.judge(ctx, op)
	}
	if err != nil {
		result.outcome, result.reason = failed, err.Error()
		log, _ := bt.host.Run(ctx, "sh", "-c", "journalctl --boot --unit=pgha --no-hostname | grep -v 'patroni:   ' | tail -n 40")
		bt.transcript.add("failed: %v\nthe journal of %s:\n%s", err, bt.host.Name(), log)
	}
	if err := bt.restore(ctx, result.outcome); err != nil {
		bt.transcript.add("the cluster cannot be used again: %v", err)
		bt.leftDamage = true
	}
	result.commands, result.seconds = op.commands, int(time.Since(bt.transcript.start).Seconds())
	return result
}

func (bt *brokenTrial) newOperator() *operator {
	others := slices.DeleteFunc(bt.cs.machines(), func(m *machine.Machine) bool { return m == bt.host })
	return &operator{
		hosts:       append([]*machine.Machine{bt.host}, others...),
		patience:    bt.limit * 5 / 4, // a node that heals may have to copy its data
		readingTime: bt.limit / 30,
		transcript:  &bt.transcript,
	}
}

// shell runs one of the fault's scripts.
func (bt *brokenTrial) shell(ctx context.Context, script string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*bt.limit)
	defer cancel()
	if out, err := bt.host.Run(ctx, "env", "--chdir="+faultDir, "DEBIAN_FRONTEND=noninteractive", "sh", "-c", script); err != nil {
		return fmt.Errorf("%w: %s", errors.Unwrap(err), out)
	}
	return nil
}

// breakHost injects the fault while the host has its role, and restarts the host.
func (bt *brokenTrial) breakHost(ctx context.Context) error {
	// systemd stops units in the reverse order of their start, so this one stops after pgha.
	const damageAtShutdown = `systemd-run --quiet --unit=fault --collect --remain-after-exit --property=Before=pgha.service \
		--property="ExecStop=/bin/sh $PWD/damage" true`
	save := fmt.Sprintf("cat >damage <<'END'\n%s\ntouch %s/damaged\nEND", bt.damage, faultDir)
	const forgetLastFault = "systemctl stop fault.service || true" // its host was not restarted if the injection failed
	steps := []string{forgetLastFault, "set -e", save, damageAtShutdown, bt.inject, "sh damage", "rm damaged"}
	if err := bt.shell(ctx, strings.Join(steps, "\n")); err != nil {
		return fmt.Errorf("inject the fault: %w", err)
	}
	bt.transcript.add("%s is broken", bt.host.Name())
	rebootCtx, cancel := context.WithTimeout(ctx, shutdownTime)
	defer cancel()
	rebootErr := bt.host.Reboot(rebootCtx)
	if bt.shell(ctx, "test -e damaged") != nil {
		bt.transcript.add("cutting the power: %v", rebootErr)
		if err := bt.shell(ctx, "systemctl kill --signal=STOP pgha; sh damage"); err != nil {
			return fmt.Errorf("repeat the fault: %w", errors.Join(err, rebootErr))
		}
		bt.host.PowerOff()
		bootCtx, cancel := context.WithTimeout(ctx, bt.limit)
		defer cancel()
		return bt.host.PowerOn(bootCtx)
	}
	bt.transcript.add("%s has restarted", bt.host.Name())
	return nil
}

// judge lets the operator recover the cluster, and returns the outcome.
func (bt *brokenTrial) judge(ctx context.Context, op *operator) (string, error) {
	booted := time.Now()
	// A status may be healthy because pgha has not noticed the fault yet.
	for {
		if err := op.recoverCluster(ctx); err != nil {
			return failed, err
		}
		isWhole := bt.shell(ctx, bt.isWhole) == nil
		if !isWhole && time.Since(booted) < bt.limit {
			poll.Sleep(ctx, time.Second)
			continue
		}
		if err := bt.checkService(ctx); err != nil {
			return failed, fmt.Errorf("status was HEALTHY, but: %w", err)
		}
		switch {
		case op.findUnhealthy(ctx) != nil && time.Since(booted) < 3*bt.limit:
			continue
		case op.commands > 0:
			return repaired, bt.checkNaming(op.followed, booted)
		case isWhole:
			return healed, nil
		case bt.item == apt.LegacyZonesPackage:
			return harmless, nil
		}
		return failed, errors.New("the item is still broken, and status does not name it")
	}
}

// checkNaming verifies that a status named the item in time. The headline counts only on a node that cannot see the cluster.
func (bt *brokenTrial) checkNaming(followed []advice, booted time.Time) error {
	for _, a := range followed {
		text := a.line()
		if headline, _, _ := strings.Cut(a.text, "\n"); strings.HasPrefix(headline, "UNKNOWN") {
			text = headline + "\n" + text
		}
		if !slices.ContainsFunc(bt.names, func(name string) bool { return strings.Contains(text, name) }) {
			continue
		}
		if took := a.since.Sub(booted); took > bt.limit {
			return fmt.Errorf("the advice worked, but it came after %.0f s", took.Seconds())
		}
		return nil
	}
	return fmt.Errorf("the advice worked, but it did not name %s: %s", bt.names[0], followed[0].line())
}

// restore removes the rest of the fault, so that the next case starts with a whole host.
func (bt *brokenTrial) restore(ctx context.Context, outcome string) error {
	isWhole := bt.shell(ctx, bt.isWhole) == nil
	script := bt.cleanUp
	if !isWhole {
		script = bt.undo + "\n" + script
	}
	if outcome == failed {
		if bt.kind != kindRole { // PostgreSQL must run for that
			script = "timeout 20 systemctl stop pgha\n(" + script + ")"
		}
		script += "\nsystemctl daemon-reload; systemctl restart --no-block pgha"
	}
	if err := bt.shell(ctx, script); err != nil || isWhole && outcome != failed {
		return err
	}
	bt.transcript.add("the fault is undone")
	if err := bt.newOperator().recoverCluster(ctx); err != nil {
		return err
	}
	return errors.Join(bt.shell(ctx, bt.isWhole), bt.checkService(ctx))
}

// retry repeats a check that may fail for a moment after a node has returned.
func (bt *brokenTrial) retry(ctx context.Context, description string, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, bt.limit/2)
	defer cancel()
	return testbed.Until(ctx, description, func() error {
		ctx, cancel := context.WithTimeout(ctx, bt.limit/6)
		defer cancel()
		return check(ctx)
	})
}

// The rows of these cases have the IDs from -1 down, which no other scenario uses.
const (
	insertRow = "INSERT INTO t (id) VALUES ($1) ON CONFLICT (id) DO UPDATE SET at = now()"
	countRows = "SELECT count(*) FROM t WHERE id BETWEEN %d AND -1"
)

// checkService verifies that clients can write and read through each data node, and that each has all acknowledged rows.
func (bt *brokenTrial) checkService(ctx context.Context) error {
	ports := cluster.DefaultPorts()
	for _, m := range []*machine.Machine{bt.cs.n1, bt.cs.n2} {
		err := bt.retry(ctx, "a write through "+m.Name(), func(ctx context.Context) error { return bt.commit(ctx, m) })
		if err != nil {
			return err
		}
		err = bt.retry(ctx, "all rows on "+m.Name(), func(ctx context.Context) error {
			query := fmt.Sprintf(countRows, -bt.cs.brokenRows)
			out, err := m.Run(ctx, "runuser", "-u", "postgres", "--", "/usr/lib/postgresql/"+machine.PostgresMajor()+"/bin/psql", "-XAt",
				"-h", "/run/pgha/postgres", "-p", fmt.Sprint(ports.Postgres), "-d", testbed.AppDatabase, "-c", query)
			if err != nil || !strings.HasSuffix("\n"+out, fmt.Sprintf("\n%d\n", bt.cs.brokenRows)) {
				return errors.Join(fmt.Errorf("want %d, got %s", bt.cs.brokenRows, out), err)
			}
			return bt.asClient(ctx, m, ports.ReadOnly, func(c *pgx.Conn) error { return c.Ping(ctx) })
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// commit checks the earlier rows and adds one, as a client of m.
func (bt *brokenTrial) commit(ctx context.Context, m *machine.Machine) error {
	return bt.asClient(ctx, m, cluster.DefaultPorts().ReadWrite, func(c *pgx.Conn) error {
		var count int
		if err := c.QueryRow(ctx, fmt.Sprintf(countRows, -bt.cs.brokenRows)).Scan(&count); err != nil {
			return err
		}
		if count != bt.cs.brokenRows {
			err := fmt.Errorf("a client finds %d of %d acknowledged rows", count, bt.cs.brokenRows)
			safety.LostCommits.Errorf(bt.t, "%v", err)
			return testbed.Permanent(err)
		}
		if _, err := c.Exec(ctx, insertRow, -count-1); err != nil {
			return err
		}
		bt.cs.brokenRows++
		return nil
	})
}

func (bt *brokenTrial) asClient(ctx context.Context, m *machine.Machine, port uint16, use func(*pgx.Conn) error) error {
	config, err := testbed.AppConfig(bt.cs.net, bt.pool, m.Addr(), port)
	if err != nil {
		return err
	}
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	return use(conn)
}
