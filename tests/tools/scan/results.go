package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Result holds the measurements for a Debian release.
type Result struct {
	Suite    string   `json:"suite"`
	Date     string   `json:"date"` // of the measurement, UTC
	Versions Versions `json:"versions"`
	Runs     []Run    `json:"runs"` // before harden, then with each profile
}

// Versions lists the versions of the scanned software and the scanners.
type Versions struct {
	Debian   string `json:"debian"`
	Kernel   string `json:"kernel"`
	Pgha     string `json:"pgha"`
	Postgres string `json:"postgres"`
	OpenSCAP string `json:"openscap"`
	Content  string `json:"content"` // of the package ssg-debian
	Lynis    string `json:"lynis"`
}

// read queries the machine for all versions except Content.
func (ver *Versions) read(ctx context.Context, v *vm) error {
	var errs []error
	for _, c := range []struct {
		into   *string
		script string
	}{
		{&ver.Debian, "cat /etc/debian_version"},
		{&ver.Kernel, "uname -r"},
		{&ver.Pgha, "pgha version | awk '{ print $2 }'"},
		{&ver.Postgres, "psql --version | awk '{ print $3 }'"},
		{&ver.OpenSCAP, "dpkg-query -W -f '${Version}' openscap-scanner"},
		{&ver.Lynis, "dpkg-query -W -f '${Version}' lynis"},
	} {
		out, err := v.runScript(ctx, nil, c.script)
		*c.into = strings.TrimSpace(out)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (r *Result) save() error {
	data, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return fmt.Errorf("write results: %w", err)
	}
	if err := os.MkdirAll(resultsDir, 0o755); err != nil {
		return fmt.Errorf("make directory of results: %w", err)
	}
	if err := os.WriteFile(filepath.Join(resultsDir, r.Suite+".json"), append(data, '\n'), 0o644); err != nil {
		return fmt.Errorf("write results: %w", err)
	}
	return nil
}

// loadResults reads the results of all releases, oldest release first.
func loadResults(dir string) ([]Result, error) {
	files, err := filepath.Glob(filepath.Join(dir, "*.json"))
	if err != nil {
		return nil, fmt.Errorf("find results: %w", err)
	}
	var all []Result
	for _, file := range files { // alphabetical order is release order: bookworm, trixie
		data, err := os.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("read results: %w", err)
		}
		var r Result
		if err := json.Unmarshal(data, &r); err != nil {
			return nil, fmt.Errorf("read results %s: %w", file, err)
		}
		all = append(all, r)
	}
	return all, nil
}

// remainingFindings returns both scanners' findings under the strictest profile.
func (r *Result) remainingFindings() []string {
	last := r.Runs[len(r.Runs)-1]
	return slices.Concat(last.CIS, last.Lynis)
}

// unexplained returns the remaining findings and failed pgha harden rules that have no reason.
func (r *Result) unexplained() []string {
	last := r.Runs[len(r.Runs)-1]
	return slices.Concat(
		slices.DeleteFunc(r.remainingFindings(), func(finding string) bool { return reasonFor(finding) >= 0 }),
		slices.DeleteFunc(slices.Concat(last.Host.Wrong, last.Postgres.Wrong),
			func(id string) bool { return strings.HasPrefix(ruleReason(id), "nothing is changed") }))
}
