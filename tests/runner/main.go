package main

import (
	"context"
	"errors"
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
	err := run(ctx, os.Stdout, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "runner:", err)
		os.Exit(1)
	}
}

// run executes the jobs in args and prints the summary. It returns an error unless the tests pass.
func run(ctx context.Context, out io.Writer, args []string) error {
	jobs, err := parseJobs(args)
	if err != nil {
		return err
	}
	before := readCPUTicks()
	reports, errs := make([]*report, len(jobs)), make([]error, len(jobs))
	var running sync.WaitGroup
	for i, j := range jobs {
		running.Go(func() { reports[i], errs[i] = j.run(out) })
	}
	running.Wait()
	idle := readCPUTicks().idleSince(before)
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
