package main

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// cacheDir stores progress, relative to the module root.
const cacheDir = ".cache"

// progress holds the results so far for a set of options. It is kept until completion, so that the same command resumes with the
// same binary.
type progress struct {
	dir string
	results
}

func loadProgress(o options) (*progress, error) {
	program, err := os.ReadFile(o.bin)
	if err != nil {
		return nil, fmt.Errorf("read program: %w", err)
	}
	for _, f := range o.scenarios {
		program = append(program, f.name...)
	}
	for _, s := range o.stresses {
		program = append(program, s.name...)
	}
	for _, r := range o.busy {
		program = append(program, r.name...)
	}
	for _, r := range o.clients {
		program = append(program, r.name...)
	}
	for _, r := range o.large {
		program = append(program, r.name...)
	}
	program = fmt.Append(program, o.quiet, o.path, o.runs, o.scaleSteps, o.systems, o.profile)
	p := &progress{dir: filepath.Join(cacheDir, fmt.Sprintf("bench-%.6x", sha256.Sum256(program)))}
	if err := os.MkdirAll(p.dir, 0o755); err != nil {
		return nil, fmt.Errorf("make directory of progress: %w", err)
	}
	p.results, err = loadResults(p.dir)
	if runs := len(p.Runs) + len(p.Stresses) + len(p.ScaleRuns) + len(p.ClientRuns); err == nil && runs+len(p.Costs) > 0 {
		logf("go on with the %d runs in %s", runs, p.dir)
	}
	return p, err
}

// add saves a run immediately.
func (p *progress) add(r Run) error {
	p.Runs = append(p.Runs, r)
	return appendLines(filepath.Join(p.dir, runsFile), r)
}

// addCosts saves the costs of a round immediately.
func (p *progress) addCosts(costs []Cost) error {
	p.Costs = append(p.Costs, costs...)
	return appendLines(filepath.Join(p.dir, costsFile), costs...)
}

// publish prints the results and writes them if they belong on the page. If done, it deletes the progress.
func (p *progress) publish(o options, published results, done bool, regressions error) error {
	fmt.Println(p.render())
	switch {
	case p.hasOnlyLargeRows() && !slices.ContainsFunc(p.Costs, Cost.isPublished):
		logf("nothing is written for rows without a reference")
	case o.runs < minRuns && !p.hasOnlyLargeRows():
		logf("nothing is written for fewer than %d runs", minRuns)
	case o.profile != "" && len(p.Runs)+len(p.Costs)+len(p.ScaleRuns)+len(p.ClientRuns) > 0: // only a Stress records its profile
		logf("nothing is written with PROFILE: the page's rows say which profile they are of")
	case regressions != nil: // it would become the reference of the next run
		logf("nothing is written after a regression. %s", p.waysForward())
		return nil
	case published.hasOtherEnvironment(o.environment):
		logf("nothing is written, because the page describes another build or machine. %s", p.waysForward())
		return nil
	default:
		if err := p.write(published); err != nil {
			return err
		}
	}
	if !done {
		return nil
	}
	if err := os.RemoveAll(p.dir); err != nil {
		return fmt.Errorf("end progress: %w", err)
	}
	return nil
}

// waysForward says what to do with results that were only printed.
func (p *progress) waysForward() string {
	return fmt.Sprintf("To start a new page with these results, delete the files in %s, and repeat this command with BUILD=no. "+
		"To measure again, delete %s.", resultsDir, p.dir)
}

// write replaces earlier results of the same scenarios.
func (p *progress) write(all results) error {
	all.Runs = slices.DeleteFunc(all.Runs, func(r Run) bool { return len(p.runsFor(r.System, r.Row)) > 0 })
	all.Runs = append(all.Runs, p.Runs...)
	all.Costs = slices.DeleteFunc(all.Costs, func(c Cost) bool { return len(p.cost(c.System, c.Metric, c.Subject)) > 0 })
	all.Costs = append(all.Costs, p.Costs...)
	all.Costs = slices.DeleteFunc(all.Costs, func(c Cost) bool { return !c.isPublished() })
	all.Stresses = slices.DeleteFunc(all.Stresses, func(s Stress) bool { return p.stressResult(s.System, s.Row) != nil })
	all.Stresses = append(all.Stresses, p.Stresses...)
	all.ScaleRuns = slices.DeleteFunc(all.ScaleRuns, func(old ScaleRun) bool { // a step is one row of the page
		return slices.ContainsFunc(p.ScaleRuns, func(g ScaleRun) bool { return g.Step == old.Step })
	})
	all.ScaleRuns = append(all.ScaleRuns, p.ScaleRuns...)
	all.ClientRuns = slices.DeleteFunc(all.ClientRuns, func(r ClientRun) bool { return len(p.clientRunsFor(r.Row)) > 0 })
	all.ClientRuns = append(all.ClientRuns, p.ClientRuns...)
	if err := all.write(); err != nil {
		return err
	}
	logf("written: %s", pageFile)
	return nil
}

// readLines reads a JSON Lines file. A missing file counts as empty.
func readLines[T any](file string) ([]T, error) {
	f, err := os.Open(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read results: %w", err)
	}
	defer func() { _ = f.Close() }()
	var all []T
	scan := bufio.NewScanner(f)
	scan.Buffer(nil, 1<<20)
	for scan.Scan() {
		var v T
		if err := json.Unmarshal(scan.Bytes(), &v); err != nil {
			return nil, fmt.Errorf("read results %s: %w", file, err)
		}
		all = append(all, v)
	}
	if err := scan.Err(); err != nil {
		return nil, fmt.Errorf("read results %s: %w", file, err)
	}
	return all, nil
}

// encodeLines encodes values as JSON Lines.
func encodeLines[T any](values []T) ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	for _, v := range values {
		if err := enc.Encode(v); err != nil {
			return nil, fmt.Errorf("encode results: %w", err)
		}
	}
	return b.Bytes(), nil
}

// appendLines appends values in a single write, so that a crash leaves all or none.
func appendLines[T any](file string, values ...T) error {
	text, err := encodeLines(values)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(file, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return fmt.Errorf("keep results: %w", err)
	}
	_, err = f.Write(text)
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("keep results: %w", err)
	}
	return nil
}
