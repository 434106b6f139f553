package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
)

func main() {
	// Ctrl-C reaches the tests too. The runner waits for their end and starts no retry.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := runCommandLine(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "runner:", err)
		os.Exit(1)
	}
}

func runCommandLine(ctx context.Context) error {
	var r request
	flag.StringVar(&r.tier, "tier", "", "run this tier")
	flag.StringVar(&r.only, "only", "", "run only these suites of the tier")
	flag.StringVar(&r.except, "except", "", "omit these suites of the tier")
	flag.IntVar(&r.lanes, "lanes", 3, "the number of clusters that run at once")
	flag.StringVar(&r.scenario, "scenario", "", "run this test or subtest")
	printLevel := flag.Bool("level", false, "only print the scenario's level: test, full or extended")
	dryRun := flag.Bool("n", false, "only print the jobs")
	flag.Parse()
	r.command = flag.Args()

	all, err := readCatalog(os.DirFS("."))
	if err != nil {
		return err
	}
	if *printLevel {
		tests, err := findScenario(all, r.scenario)
		if err == nil {
			fmt.Println(tests.highestLevel().makePrefix())
		}
		return err
	}
	if len(r.command) == 0 {
		return errors.New("the go test command is missing: see go doc ./tests/tools/runner")
	}
	jobs, err := r.plan(all)
	if err != nil {
		return err
	}
	if *dryRun {
		for _, j := range jobs {
			fmt.Println(j)
		}
		return nil
	}
	return run(ctx, os.Stdout, jobs)
}

// run executes the jobs and prints the summary. It returns an error unless the tests pass.
func run(ctx context.Context, out io.Writer, jobs []job) error {
	before := readCPUSeconds()
	reports, errs := make([]*report, len(jobs)), make([]error, len(jobs))
	var running sync.WaitGroup
	for i, j := range jobs {
		running.Go(func() { reports[i], errs[i] = j.run(out) })
	}
	running.Wait()
	idle := readCPUSeconds().idleSince(before)
	for i, j := range jobs {
		if j.retry && errs[i] == nil {
			errs[i] = j.retryFailures(ctx, reports[i])
		}
	}
	if failed := printSummary(out, reports, idle); failed > 0 {
		errs = append(errs, errors.New("tests failed"))
	}
	return errors.Join(append(errs, context.Cause(ctx))...)
}
