package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"pgha/internal/pg/drivers"
	"pgha/tests/kit/clients"
	"pgha/tests/kit/testbed"
)

// clientsRow selects all clientRows in ROWS.
const clientsRow = "clients"

// clientRow is a cluster on which the applications of tests/kit/clients run.
type clientRow struct {
	name, system string
	pooler       string // the setting of pgha
}

// Names of clientRows.
const (
	clientsDirect, clientsPooled, clientsAlone = "clients-direct", "clients-pooled", "clients-alone"
	clientsStock, clientsTuned                 = "clients-stock", "clients-tuned"
)

var clientRows = []clientRow{
	{clientsDirect, "pgha", "off"}, {clientsPooled, "pgha", "transaction"}, {clientsAlone, "pgha", "off"},
	{clientsStock, "stock", ""}, {clientsTuned, tunedSystem, ""},
}

func clientRowsNamed(name string) []clientRow {
	return slices.DeleteFunc(slices.Clone(clientRows), func(r clientRow) bool { return name != clientsRow && r.name != name })
}

// The events that the applications meet. New processes start while the primary is silent.
const eventSwitchover, eventPrimary, eventReplica, eventNewProcess = "switchover", "primary-silent", "replica-silent", "new-process"

// eventAlone is a switchover that meets only one client. Side by side, the clients' logins mostly wait for each other's CPU time.
const eventAlone = "switchover-alone"

// comparedClient also runs on the stock system.
const comparedClient = "psycopg2"

const (
	// observeSilence outlasts the load balancer's detection of a failed node, until which a new connection may still go there.
	observeSilence    = 13 * time.Second
	observeSwitchover = 2 * time.Second
	// clientPatience outlasts a failover of the stock system.
	clientPatience = time.Minute
	// clientRunTimeout covers all events of one run.
	clientRunTimeout = 15 * time.Minute
)

// ClientRun is one run of a clientRow, stored as a line of the results.
type ClientRun struct {
	Row  string    `json:"row"`
	Date time.Time `json:"date"`
	On   string    `json:"on"`
	// Gaps has each process's longest time without an acknowledged write, by clientKey.
	Gaps map[string]Millis `json:"gaps_ms"`
	// Unrecovered has the keys of the processes that did not write steadily again, and WrongCopies of those that changed a value.
	Unrecovered []string `json:"unrecovered,omitempty"`
	WrongCopies []string `json:"wrong_copies,omitempty"`
	Lost        int      `json:"lost"` // acknowledged writes missing at the end
}

func clientKey(client string, route clients.Route, event string) string {
	return fmt.Sprintf("%s/%s/%s", client, route, event)
}

func (r *ClientRun) add(event string, results []clients.Result) {
	for _, result := range results {
		key := clientKey(result.Client, result.Route, event)
		if result.NewProcess {
			key = clientKey(result.Client, result.Route, eventNewProcess)
		}
		r.Gaps[key] = ms(result.Gap.Round(time.Millisecond))
		r.Lost += result.Lost
		if !result.Recovered {
			r.Unrecovered = append(r.Unrecovered, key)
			logf("%s has not recovered; its last errors:\n%s", key, result.Errors)
		}
		if result.WrongCopy != "" {
			r.WrongCopies = append(r.WrongCopies, key)
			logf("%s has changed the row that it copied: %s", key, result.WrongCopy)
		}
	}
}

// String summarizes the run in a line.
func (r ClientRun) String() string {
	var longest Millis
	for _, gap := range r.Gaps {
		longest = max(longest, gap)
	}
	return fmt.Sprintf("at most %s s without a write, %d not recovered, %d wrong copies, %d lost",
		formatSeconds(float64(longest)), len(r.Unrecovered), len(r.WrongCopies), r.Lost)
}

func (r results) clientRunsFor(row string) []ClientRun {
	return slices.DeleteFunc(slices.Clone(r.ClientRuns), func(run ClientRun) bool { return run.Row != row })
}

func (p *progress) pendingClientTasks(o options) (tasks []task) {
	for _, row := range o.clients {
		if !slices.Contains(o.systems, row.system) || len(p.clientRunsFor(row.name)) >= o.runs {
			continue
		}
		tasks = append(tasks, task{row.system, row.name, func(ctx context.Context, h *harness) (string, error) {
			ctx, cancel := context.WithTimeout(ctx, time.Duration(o.runs)*clientRunTimeout)
			defer cancel()
			err := p.measureClients(ctx, h, o, row)
			return "done", errors.Join(err, h.close()) // other rows depend on the settings that this one has changed
		}})
	}
	return tasks
}

// measureClients performs the remaining runs of a row. Those of pgha share a cluster. The packages get a new one for each run,
// which is ready sooner than the failed host would be.
func (p *progress) measureClients(ctx context.Context, h *harness, o options, row clientRow) error {
	if row.system != "pgha" {
		return p.repeatClientRuns(o, row, func(round int, run *ClientRun) error {
			c, err := h.onlyNewCluster(ctx, row.system)
			if err != nil {
				return err
			}
			if err := sleep(ctx, faultDelay(row.system, round, o.runs)); err != nil {
				return err
			}
			return c.measureStockClient(ctx, c.system.(*stockSystem), run)
		})
	}
	c, err := h.onlyNewCluster(ctx, row.system)
	if err != nil {
		return err
	}
	s := c.system.(*pghaSystem)
	// The pools of all processes open about 170 connections, and the sessions through a failed host linger.
	if err := s.setParameters(ctx, dataHosts[0], map[string]string{"max_connections": "300"}); err != nil {
		return err
	}
	if err := s.setConfig(ctx, dataHosts[0], "pooler="+row.pooler); err != nil {
		return err
	}
	primary, err := c.awaitHealthy(ctx)
	if err != nil {
		return err
	}
	matrix, err := clients.OnCluster(ctx, s.Bed, c.dir)
	if err != nil {
		return err
	}
	defer matrix.Stop()
	for _, route := range clients.Routes {
		if _, err := matrix.AddRoute(ctx, route, clients.Names()); err != nil {
			return err
		}
	}
	if row.name == clientsAlone {
		return p.repeatClientRuns(o, row, func(_ int, run *ClientRun) error { return c.measureEachClientAlone(ctx, matrix.Matrix, run) })
	}
	if primary != matrix.FirstHost() {
		if err := c.switchover(ctx, primary); err != nil {
			return err
		}
	}
	return p.repeatClientRuns(o, row, func(_ int, run *ClientRun) error { return c.measurePghaClients(ctx, s, matrix.Matrix, run) })
}

// repeatClientRuns saves each run immediately.
func (p *progress) repeatClientRuns(o options, row clientRow, measure func(round int, run *ClientRun) error) error {
	for round := len(p.clientRunsFor(row.name)); round < o.runs; round++ {
		run := ClientRun{Row: row.name, Date: time.Now().UTC(), On: o.environment, Gaps: map[string]Millis{}}
		if err := measure(round, &run); err != nil {
			return err
		}
		logf("%s: %s", row.name, run)
		p.ClientRuns = append(p.ClientRuns, run)
		if err := appendLines(filepath.Join(p.dir, clientsFile), run); err != nil {
			return err
		}
	}
	return nil
}

// measurePghaClients begins and ends with the primary on the first host.
func (c *cluster) measurePghaClients(ctx context.Context, s *pghaSystem, matrix *clients.Matrix, run *ClientRun) error {
	first := matrix.FirstHost()
	// The first failure makes the first host the replica.
	for _, event := range []string{eventPrimary, eventReplica} {
		if err := c.measureSilence(ctx, matrix, event, run); err != nil {
			return err
		}
		if err := s.PowerOn(ctx, first); err != nil {
			return err
		}
		if _, err := c.awaitHealthy(ctx); err != nil {
			return err
		}
	}
	results, err := matrix.Run(ctx, clients.Event{
		Prepare: func() error { return c.requirePrimary(ctx, otherDataNode(first)) },
		Inject:  func() error { return c.switchover(ctx, otherDataNode(first)) },
		Observe: observeSwitchover, Patience: clientPatience,
	})
	run.add(eventSwitchover, results)
	return err
}

// measureEachClientAlone switches over once for each client, in alternating directions.
func (c *cluster) measureEachClientAlone(ctx context.Context, matrix *clients.Matrix, run *ClientRun) error {
	for _, client := range clients.Names() {
		primary, err := c.awaitHealthy(ctx)
		if err != nil {
			return err
		}
		results, err := matrix.Run(ctx, clients.Event{
			OnlyClient: client,
			Prepare:    func() error { return c.requirePrimary(ctx, primary) },
			Inject:     func() error { return c.switchover(ctx, primary) },
			Observe:    observeSwitchover, Patience: clientPatience,
		})
		if err != nil {
			return err
		}
		run.add(eventAlone, results)
	}
	return nil
}

// measureSilence powers off the first host, which must have the role that the event names, and leaves it off.
func (c *cluster) measureSilence(ctx context.Context, matrix *clients.Matrix, event string, run *ClientRun) error {
	first := matrix.FirstHost()
	primary := first
	if event == eventReplica {
		primary = otherDataNode(first)
	}
	results, err := matrix.Run(ctx, clients.Event{
		Prepare: func() error { return c.requirePrimary(ctx, primary) },
		Inject:  c.hosts().Host(first).PowerOff,
		Silent:  true, NewProcesses: event == eventPrimary, Observe: observeSilence, Patience: clientPatience,
	})
	run.add(event, results)
	return err
}

// requirePrimary waits for a healthy cluster, and fails if another host is the primary.
func (c *cluster) requirePrimary(ctx context.Context, want string) error {
	primary, err := c.awaitHealthy(ctx)
	if err == nil && primary != want {
		err = fmt.Errorf("the primary is %s, but the event needs it on %s", primary, want)
	}
	return err
}

// measureStockClient gives comparedClient the settings that pgha prints for a list of hosts, with the primary's host first.
func (c *cluster) measureStockClient(ctx context.Context, s *stockSystem, run *ClientRun) error {
	primary, err := c.awaitHealthy(ctx)
	if err != nil {
		return err
	}
	target := drivers.Target{User: clients.User(comparedClient), Database: testbed.AppDatabase, Profile: "fast"}
	for _, host := range []string{primary, otherDataNode(primary)} {
		address := drivers.Address{Host: s.lab.Host(host).Addr().String(), Port: fmt.Sprint(readWritePort)}
		target.Addresses = append(target.Addresses, address)
	}
	client, err := drivers.Find(comparedClient)
	if err != nil {
		return err
	}
	configuration, err := client.Configure(target)
	if err != nil {
		return err
	}
	matrix, err := clients.New(ctx, s.lab, c.dir, s.signer.CertPEM(), func(ctx context.Context, script string) (string, error) {
		if s.lab.Host(primary).Alive() {
			return s.psql(ctx, primary, script)
		}
		return s.psql(ctx, otherDataNode(primary), script)
	})
	if err != nil {
		return err
	}
	defer matrix.Stop()
	if err := matrix.Add(ctx, comparedClient, clients.HostList, configuration.Text); err != nil {
		return err
	}
	return c.measureSilence(ctx, matrix, eventPrimary, run)
}
