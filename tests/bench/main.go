package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"pgha/internal/base/host"
	"pgha/internal/lab"
)

// Where the results go, from the root of the module.
const (
	resultsDir = "tests/bench/results"
	runsFile   = "outages.jsonl"
	costsFile  = "costs.jsonl"
	stressFile = "stress.jsonl"
	pageFile   = "docs/BENCHMARKS.md"
	plotFile   = "docs/benchmarks/outages.svg"
)

// fullRuns of each row are done unless RUNS says otherwise. Fewer than fewestRuns
// are no result to keep.
const fullRuns, fewestRuns = 5, 3

func main() {
	lab.MaybeInit()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// order is what was asked for in the environment.
type order struct {
	bin   string // the pgha to measure
	on    string // what is measured, and where
	rows  []row
	costs bool
	grow  []string // names of steps
	size  int      // GB that a node copies when it joins
	runs  int
	keep  bool // what the clusters and the clients wrote

	systems  []string // that take turns
	stresses []stress
}

// costRow stands for all costs among the names of rows.
const costRow = "cost"

func readOrder(ctx context.Context) (order, error) {
	o := order{bin: os.Getenv("PGHA_BIN"), rows: rows, costs: true, runs: fullRuns, keep: os.Getenv("KEEP") != "", systems: systemNames}
	if o.bin == "" {
		return o, errors.New("set PGHA_BIN to the program to measure")
	}
	if names := strings.Fields(strings.ReplaceAll(os.Getenv("ROWS"), ",", " ")); len(names) > 0 {
		o.rows, o.costs = nil, false
		for _, name := range names {
			if name == costRow {
				o.costs = true
				continue
			}
			if chosen := stressesNamed(name); len(chosen) > 0 {
				o.stresses = append(o.stresses, chosen...)
				continue
			}
			if steps := stepNames(name); len(steps) > 0 {
				o.grow = append(o.grow, steps...)
				continue
			}
			i := slices.IndexFunc(rows, func(r row) bool { return r.name == name })
			if i < 0 {
				return o, fmt.Errorf("there is no row %q; there are %s", name, strings.Join(rowNames(), ", "))
			}
			o.rows = append(o.rows, rows[i])
		}
	}
	if names := strings.Fields(os.Getenv("SYSTEMS")); len(names) > 0 {
		o.systems = names
		for _, name := range names {
			if !slices.Contains(systemNames, name) {
				return o, fmt.Errorf("there is no system %q; there are %s", name, strings.Join(systemNames, " and "))
			}
		}
	}
	if runs := os.Getenv("RUNS"); runs != "" {
		var err error
		if o.runs, err = strconv.Atoi(runs); err != nil || o.runs < 1 {
			return o, fmt.Errorf("RUNS is %q, and no number of runs", runs)
		}
	}
	var err error
	if o.size, err = cloneSize(); err != nil {
		return o, err
	}
	packages := []string{"patroni", "haproxy"}
	if slices.Contains(o.systems, "stock") {
		packages = append(packages, "etcd-server")
	}
	o.on, err = about(ctx, o.bin, packages)
	return o, err
}

// about says in a line what is measured, and on what.
func about(ctx context.Context, bin string, packages []string) (string, error) {
	out, err := exec.CommandContext(ctx, bin, "version").Output()
	if err != nil {
		return "", fmt.Errorf("ask pgha for its version: %w", err)
	}
	parts := []string{strings.TrimSpace(string(out))}
	servers, err := host.PostgresBinDirs()
	if err != nil || len(servers) == 0 {
		return "", errors.Join(errNoPostgres, err)
	}
	out, err = exec.CommandContext(ctx, "dpkg-query", append([]string{"--show", "--showformat", "${Package} ${Version}\n", fmt.Sprintf("postgresql-%d", servers[0].Major)}, packages...)...).Output()
	if err != nil {
		return "", fmt.Errorf("ask for the versions of the packages: %w: make bench installs them", err)
	}
	parts = append(parts, strings.Split(strings.TrimSpace(string(out)), "\n")...)
	return fmt.Sprintf("%s, on %d cores", strings.Join(parts, ", "), runtime.NumCPU()), nil
}

var errNoPostgres = errors.New("no PostgreSQL is installed")

func rowNames() []string {
	names := append([]string{costRow, stressRow, scaleRow}, stepNames(scaleRow)...)
	for _, r := range rows {
		names = append(names, r.name)
	}
	return names
}

// run measures what is not measured yet, and shows or writes the result.
func run(ctx context.Context) error {
	o, err := readOrder(ctx)
	if err != nil {
		return err
	}
	p, err := begin(o)
	if err != nil {
		return err
	}
	// What has failed is tried once more when all others are done.
	for range 2 {
		if err = p.measure(ctx, o); err == nil || ctx.Err() != nil {
			break
		}
	}
	if ctx.Err() != nil {
		return errors.Join(err, context.Cause(ctx))
	}
	return errors.Join(err, p.publish(o, err == nil))
}

// systemNames are in the order in which they take turns.
var systemNames = []string{"pgha", "stock"}

// measure does what is left to do. The error tells of what could not be measured.
func (p *progress) measure(ctx context.Context, o order) (err error) {
	dir, err := os.MkdirTemp("", "pgha-bench-")
	if err != nil {
		return fmt.Errorf("make directory: %w", err)
	}
	// PostgreSQL's user has to pass through it.
	if err := os.Chmod(dir, 0o711); err != nil {
		return fmt.Errorf("set mode of directory: %w", err)
	}
	field := &field{dir: dir, bin: o.bin, up: map[string]*cluster{}}
	defer func() {
		err = errors.Join(err, field.close())
		if o.keep {
			say("kept: %s", dir)
			return
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	var failed []error
	for i := range o.runs {
		for _, t := range p.left(o, i) {
			began := time.Now()
			said, err := t.do(ctx, field)
			if ctx.Err() != nil {
				return err
			}
			if err != nil {
				said = "failed: " + err.Error()
				failed = append(failed, fmt.Errorf("%s: %s: %w", t.system, t.row, err))
			}
			say("%-5s %-18s run %d: %s (took %s)", t.system, t.row, i+1, said, time.Since(began).Round(time.Second))
		}
	}
	return errors.Join(failed...)
}

// task is one measurement of one system.
type task struct {
	system, row string
	do          func(context.Context, *field) (said string, err error)
}

// left returns what is to be done in a round: each fault and then the costs, with
// the systems in turns.
func (p *progress) left(o order, round int) []task {
	var tasks []task
	for _, f := range o.rows {
		for _, name := range o.systems {
			if f.own && name != "pgha" || len(p.of(name, f.name)) > round {
				continue
			}
			tasks = append(tasks, task{name, f.name, func(ctx context.Context, field *field) (string, error) {
				r, err := field.measure(ctx, name, f)
				if err != nil {
					return "", err
				}
				r.On = o.on
				return r.String(), p.add(r)
			}})
		}
	}
	for _, name := range o.systems {
		if !o.costs || len(p.cost(name, costTPS, loadOf(loads[0].name, ways[0].name))) > round {
			continue
		}
		tasks = append(tasks, task{name, costRow, func(ctx context.Context, field *field) (string, error) {
			began := time.Now().UTC()
			costs, err := field.costs(ctx, name)
			for i := range costs {
				costs[i].System, costs[i].Date, costs[i].On = name, began, o.on
			}
			if err != nil {
				return "", err
			}
			return fmt.Sprintf("%d figures", len(costs)), p.addCosts(costs)
		}})
	}
	if round == o.runs-1 { // others need clusters of the usual size
		tasks = append(tasks, p.leftStresses(o)...)
		tasks = append(tasks, p.leftToGrow(o)...)
	}
	return tasks
}

func say(format string, args ...any) {
	fmt.Printf("%s  %s\n", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}
