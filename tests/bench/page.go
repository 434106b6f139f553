package main

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/fsx"
)

// What is between these lines of the page is written here, the rest by people.
const (
	pageBegin = "<!-- measured by make bench: begin -->\n"
	pageEnd   = "<!-- measured by make bench: end -->\n"
)

// String is a run in a line.
func (r Run) String() string {
	s := fmt.Sprintf("%s s without a write, %d errors, %d lost", seconds(float64(r.Gap)), r.Errors, r.Lost)
	for kind, n := range r.Kinds {
		s += fmt.Sprintf("; %d× %s", n, kind)
	}
	if r.Two > 0 {
		s += fmt.Sprintf("; two primaries for %s s", seconds(float64(r.Two)))
	}
	if r.Broken != "" {
		s += "; not whole again: " + r.Broken
	}
	return s
}

// results are all that the page is made of.
type results struct {
	Runs  []Run
	Costs []Cost

	Stresses []Stress
	Grown    []Grown
}

func loadResults(dir string) (r results, err error) {
	if r.Runs, err = readLines[Run](filepath.Join(dir, runsFile)); err != nil {
		return r, err
	}
	if r.Costs, err = readLines[Cost](filepath.Join(dir, costsFile)); err != nil {
		return r, err
	}
	if r.Stresses, err = readLines[Stress](filepath.Join(dir, stressFile)); err != nil {
		return r, err
	}
	r.Grown, err = readLines[Grown](filepath.Join(dir, scaleFile))
	return r, err
}

// of returns the runs of a row of one system.
func (r results) of(system, row string) []Run {
	return slices.DeleteFunc(slices.Clone(r.Runs), func(one Run) bool { return one.System != system || one.Row != row })
}

// over collects one figure of several runs.
func over[T ~float64 | ~int](runs []Run, figure func(Run) T) sample {
	var values []T
	for _, r := range runs {
		values = append(values, figure(r))
	}
	return newSample(values)
}

func gaps(runs []Run) sample { return over(runs, func(r Run) Millis { return r.Gap }) }

// fill puts what was measured into the page.
func (r results) fill(page []byte) ([]byte, error) {
	before, rest, ok := bytes.Cut(page, []byte(pageBegin))
	_, after, ok2 := bytes.Cut(rest, []byte(pageEnd))
	if !ok || !ok2 {
		return nil, fmt.Errorf("the page lacks the line %q or %q", strings.TrimSpace(pageBegin), strings.TrimSpace(pageEnd))
	}
	return slices.Concat(before, []byte(pageBegin), []byte(r.measured()), []byte(pageEnd), after), nil
}

// measured is what the page says of the results.
func (r results) measured() string {
	if len(r.Runs)+len(r.Costs)+len(r.Stresses)+len(r.Grown) == 0 {
		return "\nNothing has been measured yet.\n"
	}
	var b strings.Builder
	var on []string
	measured := func(date time.Time, what string) { on = append(on, date.Format("2006-01")+" with "+what) }
	for _, one := range r.Runs {
		measured(one.Date, one.On)
	}
	for _, one := range r.Costs {
		measured(one.Date, one.On)
	}
	for _, one := range r.Stresses {
		measured(one.Date, one.On)
	}
	for _, one := range r.Grown {
		measured(one.Date, one.On)
	}
	for _, o := range sameSystem(on) {
		fmt.Fprintf(&b, "\nMeasured in %s.\n", o)
	}
	if len(r.Runs) > 0 {
		fmt.Fprintf(&b, "\n%s\n![every run of each fault](benchmarks/outages.svg)\n\n%s", r.outages(), r.goals())
	}
	if len(r.Costs) > 0 {
		fmt.Fprintf(&b, "\n%s", r.costs())
	}
	if len(r.Stresses) > 0 {
		fmt.Fprintf(&b, "\n%s", r.underStress())
	}
	if len(r.Grown) > 0 {
		fmt.Fprintf(&b, "\n%s", r.growth())
	}
	return b.String()
}

var pghaVersion = regexp.MustCompile(`with pgha (\S+)`)

// theirEtcd is named only where the packages were measured, too.
var theirEtcd = regexp.MustCompile(`, etcd-server [^,]+`)

// sameSystem puts those together that differ in pgha's version alone, or in whether the
// packages took their turns.
func sameSystem(on []string) []string {
	on = slices.Compact(slices.Sorted(slices.Values(on)))
	versions := map[string][]string{}
	for _, o := range on {
		if slices.ContainsFunc(on, func(both string) bool { return both != o && theirEtcd.ReplaceAllString(both, "") == o }) {
			continue
		}
		var version []string
		if m := pghaVersion.FindStringSubmatch(o); m != nil {
			version, o = m[1:], strings.Replace(o, m[0], "with pgha %s", 1)
		}
		versions[o] = append(versions[o], version...)
	}
	var out []string
	for o, v := range versions {
		slices.Sort(v)
		out = append(out, strings.Replace(o, "%s", strings.Join(slices.Compact(v), ", "), 1))
	}
	slices.Sort(out)
	return out
}

// systemTitles are for people.
var systemTitles = map[string]string{"pgha": "**pgha**", "stock": "packages"}

// outages is the table of what clients see.
func (r results) outages() string {
	var b strings.Builder
	b.WriteString("| what happens | | runs | no write for | errors | damage |\n|---|---|--:|--:|--:|---|\n")
	for _, f := range rows {
		for _, system := range systemNames {
			runs := r.of(system, f.name)
			if len(runs) == 0 {
				continue
			}
			title := f.title
			if system != systemNames[0] {
				title = ""
			}
			fmt.Fprintf(&b, "| %s | %s | %d | %s | %s | %s |\n", title, systemTitles[system], len(runs), gaps(runs).show(" s", seconds),
				over(runs, func(r Run) int { return r.Errors }).show("", whole), damage(runs))
		}
	}
	return b.String()
}

// damage says whether confirmed writes were lost, and whether there were two primaries.
func damage(runs []Run) string {
	var out []string
	if lost := over(runs, func(r Run) int { return r.Lost }); lost.max() > 0 {
		out = append(out, lost.show("", whole)+" writes lost")
	}
	if two := over(runs, func(r Run) Millis { return r.Two }); two.max() > 0 {
		out = append(out, "two primaries for "+two.show(" s", seconds))
	}
	return cmp.Or(strings.Join(out, ", "), "none")
}

// missed says which parts of a row's goal the runs do not reach, and whether the
// packages are better.
func (f row) missed(runs, stock []Run) []string {
	var missed []string
	took := gaps(runs)
	if goal := float64(f.goal.Milliseconds()); took.median() > goal {
		missed = append(missed, "the median is above it")
	}
	if most := float64(f.most.Milliseconds()); most > 0 && took.max() > most {
		missed = append(missed, fmt.Sprintf("the longest is above %s s", seconds(most)))
	}
	if errors := over(runs, func(r Run) int { return r.Errors }); f.noErrors && errors.max() > 0 {
		missed = append(missed, fmt.Sprintf("clients saw up to %s errors, and none was to", whole(errors.max())))
	}
	if f.stays && slices.ContainsFunc(runs, func(r Run) bool { return r.Moved }) {
		missed = append(missed, "there was a failover, and none was to be")
	}
	// What lies between two clients that come makes no difference.
	apart := visitorEvery / visitors
	if f.through {
		apart *= 2 // as half of them do
	}
	if len(stock) > 0 && max(gaps(stock).median()+float64(apart.Milliseconds()), float64(noticeable.Milliseconds())) < took.median() {
		missed = append(missed, fmt.Sprintf("the packages do it in %s s", seconds(gaps(stock).median())))
	}
	return missed
}

// goals is the table of what pgha is to reach, and of where the time goes.
func (r results) goals() string {
	var b strings.Builder
	b.WriteString("| what happens | goal | pgha | detect | fence | admit | promote | route |\n|---|--:|---|--:|--:|--:|--:|--:|\n")
	for _, f := range rows {
		runs := r.of("pgha", f.name)
		if len(runs) == 0 {
			continue
		}
		verdict := "reached"
		if missed := f.missed(runs, r.of("stock", f.name)); len(missed) > 0 {
			verdict = "**missed**: " + strings.Join(missed, "; ")
		}
		fmt.Fprintf(&b, "| %s | ≤ %s s | %s |%s\n", f.title, seconds(float64(f.goal.Milliseconds())), verdict, phases(runs))
	}
	for _, f := range rows {
		for _, system := range systemNames {
			runs := r.of(system, f.name)
			if broken := slices.DeleteFunc(slices.Clone(runs), func(r Run) bool { return r.Broken == "" }); len(broken) > 0 {
				fmt.Fprintf(&b, "\n%s, %s: in %d of %d runs not whole again by itself within %s.\n", f.title, systemTitles[system], len(broken), len(runs), patience)
			}
		}
	}
	return b.String()
}

// phases are the cells of what the failovers of the runs consisted of, in medians.
func phases(runs []Run) string {
	runs = slices.DeleteFunc(slices.Clone(runs), func(r Run) bool { return r.Phases == nil })
	var cells strings.Builder
	for _, of := range []func(*Phases) Millis{
		func(p *Phases) Millis { return p.Detect }, func(p *Phases) Millis { return p.Fence }, func(p *Phases) Millis { return p.Admit },
		func(p *Phases) Millis { return p.Promote }, func(p *Phases) Millis { return p.Route },
	} {
		cell := "–"
		if len(runs) > 0 {
			cell = seconds(over(runs, func(r Run) Millis { return of(r.Phases) }).median()) + " s"
		}
		cells.WriteString(" " + cell + " |")
	}
	return cells.String()
}

// write puts results, page and plot in their places.
func (r results) write() (err error) {
	page, err := os.ReadFile(pageFile)
	if err != nil {
		return fmt.Errorf("read page: %w", err)
	}
	parts := map[string]func() ([]byte, error){
		filepath.Join(resultsDir, runsFile):   func() ([]byte, error) { return lines(r.Runs) },
		filepath.Join(resultsDir, costsFile):  func() ([]byte, error) { return lines(r.Costs) },
		filepath.Join(resultsDir, stressFile): func() ([]byte, error) { return lines(r.Stresses) },
		filepath.Join(resultsDir, scaleFile):  func() ([]byte, error) { return lines(r.Grown) },
		pageFile:                              func() ([]byte, error) { return r.fill(page) },
	}
	if len(r.Runs) > 0 { // there is nothing to draw of the rest
		parts[plotFile] = r.plot
	}
	files := map[string][]byte{}
	for file, make := range parts {
		if files[file], err = make(); err != nil {
			return err
		}
	}
	for file, text := range files {
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return fmt.Errorf("make directory: %w", err)
		}
		if err := fsx.WriteFile(file, text, 0o644, fsx.KeepOwner, fsx.KeepOwner); err != nil {
			return err
		}
	}
	return nil
}
