package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"pgha/internal/base/host"
	settings "pgha/internal/model/cluster"
	"pgha/tests/kit/lab"
)

// Output paths, relative to the module root.
const (
	resultsDir  = "tests/tools/bench/results"
	runsFile    = "outages.jsonl"
	costsFile   = "costs.jsonl"
	stressFile  = "stress.jsonl"
	clientsFile = "clients.jsonl"
	pageFile    = "docs/design/BENCHMARKS.md"
	plotFile    = "docs/design/benchmarks/outages.svg"
)

// minRuns applies unless RUNS is set. Results of fewer runs are not judged, and only those of largeRows are saved.
const minRuns = 3

func main() {
	lab.MaybeInit()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// options holds the settings from environment variables.
type options struct {
	bin         string // the pgha to measure
	environment string // versions and machine
	scenarios   []scenario
	quiet, path bool
	profile     string // of pgha, if not the default
	scaleSteps  []scaleStep
	runs        int
	keep        bool // keep host logs and client histories

	systems  []string
	stresses []scenario
	busy     []busyRow
	clients  []clientRow
	large    []largeRow
}

// costRow names the table of resources. In ROWS it means quietRow, whose clusters it shares.
const costRow = "cost"

// namesIn splits a variable of the environment at commas and spaces.
func namesIn(variable string) []string {
	return strings.Fields(strings.ReplaceAll(os.Getenv(variable), ",", " "))
}

func readOptions(ctx context.Context) (options, error) {
	o := options{bin: os.Getenv("PGHA_BIN"), scenarios: scenarios, quiet: true, runs: minRuns,
		keep: os.Getenv("KEEP") != "", systems: systemNames, profile: os.Getenv("PROFILE")}
	if o.profile != "" && !slices.Contains(settings.Profiles, o.profile) {
		return o, fmt.Errorf("there is no profile %q; there are %s", o.profile, strings.Join(settings.Profiles, ", "))
	}
	if o.bin == "" {
		return o, errors.New("set PGHA_BIN to the program to measure")
	}
	if names := namesIn("ROWS"); len(names) > 0 {
		o.scenarios, o.quiet = nil, false
		for _, name := range names {
			if name == idleCluster {
				o.scenarios = append(o.scenarios, scenarios...)
				continue
			}
			if name == quietRow || name == costRow {
				o.quiet = true
				continue
			}
			if name == pathRow {
				o.path = true
				continue
			}
			if chosen := stressesNamed(name); len(chosen) > 0 {
				o.stresses = append(o.stresses, chosen...)
				continue
			}
			if chosen := busyRowsNamed(name); len(chosen) > 0 {
				o.busy = append(o.busy, chosen...)
				continue
			}
			if chosen := clientRowsNamed(name); len(chosen) > 0 {
				o.clients = append(o.clients, chosen...)
				continue
			}
			if chosen := largeRowsNamed(name); len(chosen) > 0 {
				o.large = append(o.large, chosen...)
				continue
			}
			if steps := scaleStepsNamed(name); len(steps) > 0 {
				o.scaleSteps = append(o.scaleSteps, steps...)
				continue
			}
			i := slices.IndexFunc(scenarios, func(r scenario) bool { return r.name == name })
			if i < 0 {
				return o, fmt.Errorf("there is no row %q; there are %s", name, strings.Join(rowNames(), ", "))
			}
			o.scenarios = append(o.scenarios, scenarios[i])
		}
	}
	if len(o.stresses) > 0 && o.profile != "" && !slices.Contains(stressProfiles, o.profile) {
		return o, fmt.Errorf("ROWS=stress has no profile %s: choose from %s", o.profile, strings.Join(stressProfiles, ", "))
	}
	if names := namesIn("SYSTEMS"); len(names) > 0 {
		o.systems = names
		for _, name := range names {
			if !slices.Contains(systemNames, name) {
				return o, fmt.Errorf("there is no system %q; there are %s", name, strings.Join(systemNames, ", "))
			}
		}
	}
	if runs := os.Getenv("RUNS"); runs != "" {
		var err error
		o.runs, err = strconv.Atoi(runs)
		if err != nil || o.runs < 1 {
			return o, fmt.Errorf("RUNS is %q, and no number of runs", runs)
		}
	}
	var err error
	o.environment, err = describeEnvironment(ctx, o.bin)
	return o, err
}

// describeEnvironment returns the software versions and the processor as a line.
func describeEnvironment(ctx context.Context, bin string) (string, error) {
	out, err := exec.CommandContext(ctx, bin, "version").Output()
	if err != nil {
		return "", fmt.Errorf("ask pgha for its version: %w", err)
	}
	parts := []string{strings.TrimSpace(string(out))}
	servers, err := host.PostgresBinDirs()
	if err != nil || len(servers) == 0 {
		return "", errors.Join(errNoPostgres, err)
	}
	out, err = exec.CommandContext(ctx, "dpkg-query", "--show", "--showformat", "${Package} ${Version}\n",
		fmt.Sprintf("postgresql-%d", servers[0].Major), "patroni", "haproxy", "pgbackrest", "etcd-server").Output()
	if err != nil {
		return "", fmt.Errorf("ask for the versions of the packages: %w: make bench installs them", err)
	}
	parts = append(parts, strings.Split(strings.TrimSpace(string(out)), "\n")...)
	processor, err := describeProcessor()
	return strings.Join(parts, ", ") + ", on " + processor, err
}

var errNoPostgres = errors.New("no PostgreSQL is installed")

func rowNames() []string {
	names := []string{idleCluster, costRow, quietRow, pathRow, stressRow, scaleRow, busyProfile, clientsRow}
	for _, s := range scaleSteps {
		names = append(names, s.name)
	}
	for _, r := range busyRows {
		names = append(names, r.name)
	}
	names = append(names, cloudGroup)
	for _, r := range largeRows {
		names = append(names, r.name)
	}
	for _, r := range clientRows {
		names = append(names, r.name)
	}
	for _, r := range scenarios {
		names = append(names, r.name)
	}
	return names
}

// run takes the pending measurements, compares them with the published results, and publishes them.
func run(ctx context.Context) error {
	o, err := readOptions(ctx)
	if err != nil {
		return err
	}
	p, err := loadProgress(o)
	if err != nil {
		return err
	}
	published, err := loadResults(resultsDir)
	if err != nil {
		return err
	}
	// Failed tasks are retried once, after all others.
	for range 2 {
		if err = p.measure(ctx, o); err == nil || ctx.Err() != nil {
			break
		}
	}
	if ctx.Err() != nil {
		return errors.Join(err, context.Cause(ctx))
	}
	var regressions error
	if o.profile == "" && o.runs >= minRuns {
		regressions = p.checkRegressions(published)
	}
	publishErr := p.publish(o, published, err == nil, regressions)
	return errors.Join(err, publishErr, regressions, p.checkGuarantees(), p.checkCloudSafety())
}

// systemNames are in the order in which they take turns.
var systemNames = []string{"pgha", "stock", tunedSystem}

// isMeasured reports whether a system takes part in a row whose only reference, if any, is the tuned packages.
func isMeasured(system string, alsoTuned bool) bool {
	return system == "pgha" || system == tunedSystem && alsoTuned
}

// measure runs the pending tasks and returns their combined errors.
func (p *progress) measure(ctx context.Context, o options) (err error) {
	dir, err := os.MkdirTemp("", "pgha-bench-")
	if err != nil {
		return fmt.Errorf("make directory: %w", err)
	}
	// The postgres user must be able to traverse it.
	if err := os.Chmod(dir, 0o711); err != nil {
		return fmt.Errorf("set mode of directory: %w", err)
	}
	h := &harness{dir: dir, bin: o.bin, clusters: map[string]*cluster{}}
	defer func() {
		err = errors.Join(err, h.close())
		if o.keep {
			logf("kept: %s", dir)
			return
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	var failed []error
	for i := range o.runs {
		for _, t := range p.pendingTasks(o, i) {
			start := time.Now()
			summary, err := t.do(ctx, h)
			if ctx.Err() != nil {
				return err
			}
			if err != nil {
				summary = "failed: " + err.Error()
				failed = append(failed, fmt.Errorf("%s: %s: %w", t.system, t.row, err))
			}
			logf("%-5s %-18s %s (took %s)", t.system, t.row, summary, time.Since(start).Round(time.Second))
		}
	}
	return errors.Join(failed...)
}

// task is one measurement of one system.
type task struct {
	system, row string
	do          func(context.Context, *harness) (summary string, err error)
}

// pendingTasks returns the remaining tasks of a round: each fault, alternating between systems. The last round has all other rows.
func (p *progress) pendingTasks(o options, round int) []task {
	var tasks []task
	for _, f := range o.scenarios {
		for _, name := range o.systems {
			if name != "pgha" && !f.alsoPackages || len(p.runsFor(name, f.name)) > round {
				continue
			}
			tasks = append(tasks, task{name, f.name, func(ctx context.Context, h *harness) (string, error) {
				f.delay = faultDelay(name, round, o.runs)
				r, err := h.measure(ctx, name, f)
				if err != nil {
					return "", err
				}
				r.On = o.environment
				return r.String(), p.add(r)
			}})
		}
	}
	if round == o.runs-1 { // last, since other tasks need default-size clusters
		tasks = append(tasks, p.pendingClientTasks(o)...)
		tasks = append(tasks, p.pendingQuietTasks(o)...)
		tasks = append(tasks, p.pendingPathTasks(o)...)
		tasks = append(tasks, p.pendingBusyTasks(o)...)
		tasks = append(tasks, p.pendingStressTasks(o)...)
		tasks = append(tasks, p.pendingScaleTasks(o)...)
		tasks = append(tasks, p.pendingLargeTasks(o)...)
	}
	return tasks
}

// label records the system, time and environment in measurements.
func (o options) label(system string, costs []Cost) []Cost {
	for i := range costs {
		costs[i].System, costs[i].Date, costs[i].On = system, time.Now().UTC(), o.environment
	}
	return costs
}

func logf(format string, args ...any) {
	fmt.Printf("%s  %s\n", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}
