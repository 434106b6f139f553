package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// job is one go test command. The packages are separate because a retry replaces them.
type job struct {
	retry    bool
	log      string
	command  []string
	packages []string
}

func (j job) String() string {
	return strings.Join(j.command, " ") + " -- " + strings.Join(j.packages, " ")
}

// run executes the job and always returns a report. Failed tests are in the report;
// an error means that go test itself failed or that no test ran.
func (j job) run(out io.Writer) (r *report, err error) {
	log, err := os.Create(j.log)
	r = newReport(out, log)
	if err != nil {
		return r, fmt.Errorf("create log: %w", err)
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	cmd := exec.Command(j.command[0], slices.Concat(j.command[1:], []string{"-json"}, j.packages)...)
	cmd.Stdin, cmd.Stderr = os.Stdin, os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return r, fmt.Errorf("prepare go test: %w", err)
	}
	if err := cmd.Start(); err != nil {
		return r, fmt.Errorf("start go test: %w", err)
	}
	readErr := r.readEvents(events)
	switch err := cmd.Wait(); {
	case cmd.ProcessState.ExitCode() == 1 && len(r.failures) > 0:
	case err != nil:
		return r, fmt.Errorf("go test: %w", err)
	case r.unended > 0: // go test then credits the package's result to the running test
		return r, errors.New("a test binary exited during a test")
	case !r.matched:
		return r, errors.New("no test has this name")
	}
	return r, readErr
}
