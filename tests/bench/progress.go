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

// cacheDir is where progress is kept, from the root of the module.
const cacheDir = ".cache"

// progress is what was measured so far of one order. It is kept until all is
// measured, so that the same command goes on with the same program.
type progress struct {
	dir string
	results
}

func begin(o order) (*progress, error) {
	program, err := os.ReadFile(o.bin)
	if err != nil {
		return nil, fmt.Errorf("read program: %w", err)
	}
	for _, f := range o.rows {
		program = append(program, f.name...)
	}
	for _, s := range o.stresses {
		program = append(program, s.name...)
	}
	program = fmt.Append(program, o.costs, o.runs, o.grow, o.size, o.systems, os.Getenv("PROFILE"))
	p := &progress{dir: filepath.Join(cacheDir, fmt.Sprintf("bench-%.6x", sha256.Sum256(program)))}
	if err := os.MkdirAll(p.dir, 0o755); err != nil {
		return nil, fmt.Errorf("make directory of progress: %w", err)
	}
	if p.results, err = loadResults(p.dir); err == nil && len(p.Runs)+len(p.Costs)+len(p.Stresses)+len(p.Grown) > 0 {
		say("go on with the %d runs in %s", len(p.Runs)+len(p.Stresses)+len(p.Grown), p.dir)
	}
	return p, err
}

// add keeps a run at once.
func (p *progress) add(r Run) error {
	p.Runs = append(p.Runs, r)
	return appendLines(filepath.Join(p.dir, runsFile), r)
}

// addCosts keeps the costs of one round at once.
func (p *progress) addCosts(costs []Cost) error {
	p.Costs = append(p.Costs, costs...)
	return appendLines(filepath.Join(p.dir, costsFile), costs...)
}

// publish prints what was measured, and writes it if that are enough runs. It ends
// the progress if all is done.
func (p *progress) publish(o order, done bool) error {
	fmt.Println(p.measured())
	switch {
	case o.runs < fewestRuns:
		say("nothing is written for fewer than %d runs", fewestRuns)
	case os.Getenv("PROFILE") != "":
		say("nothing is written with PROFILE: the page's rows say which profile they are of")
	default:
		if err := p.write(); err != nil {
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

// write puts what was measured in the place of earlier results of the same rows.
func (p *progress) write() error {
	all, err := loadResults(resultsDir)
	if err != nil {
		return err
	}
	all.Runs = slices.DeleteFunc(all.Runs, func(r Run) bool { return len(p.of(r.System, r.Row)) > 0 })
	all.Runs = append(all.Runs, p.Runs...)
	all.Costs = slices.DeleteFunc(all.Costs, func(c Cost) bool { return len(p.cost(c.System, c.What, c.Of)) > 0 })
	all.Costs = append(all.Costs, p.Costs...)
	all.Stresses = slices.DeleteFunc(all.Stresses, func(s Stress) bool { return p.stress(s.System, s.Row) != nil })
	all.Stresses = append(all.Stresses, p.Stresses...)
	all.Grown = slices.DeleteFunc(all.Grown, func(old Grown) bool { // a step is one row of the page
		return slices.ContainsFunc(p.Grown, func(g Grown) bool { return g.Of == old.Of })
	})
	all.Grown = append(all.Grown, p.Grown...)
	if err := all.write(); err != nil {
		return err
	}
	say("written: %s", pageFile)
	return nil
}

// readLines reads a file with a value of JSON on each line. One that is not there
// has none.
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

// lines encodes each value in a line.
func lines[T any](values []T) ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	for _, v := range values {
		if err := enc.Encode(v); err != nil {
			return nil, fmt.Errorf("encode results: %w", err)
		}
	}
	return b.Bytes(), nil
}

// appendLines adds them with one call: all or, after a crash, none.
func appendLines[T any](file string, values ...T) error {
	text, err := lines(values)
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
