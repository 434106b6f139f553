package main

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// origin says where a result stands on the page, and what it was measured with.
type origin struct {
	part        string
	system, row string // the row as ROWS names it
	date        time.Time
	environment string
}

// origins returns the origin of each result, the newest first.
func (r results) origins() (all []origin) {
	for _, run := range r.Runs {
		all = append(all, origin{idleCluster, run.System, run.Row, run.Date, run.On})
	}
	for _, c := range r.Costs {
		if c.isLarge() { // their parts name their own builds
			continue
		}
		part, row := c.place()
		all = append(all, origin{part, c.System, row, c.Date, c.On})
	}
	for _, s := range r.Stresses {
		all = append(all, origin{stressRow, s.System, s.Row, s.Date, s.On})
	}
	for _, run := range r.ScaleRuns {
		all = append(all, origin{scaleRow, run.System, run.Step, run.Date, run.On})
	}
	for _, row := range clientRows {
		for _, run := range r.clientRunsFor(row.name) {
			all = append(all, origin{clientsRow, row.system, run.Row, run.Date, run.On})
		}
	}
	slices.SortStableFunc(all, func(a, b origin) int { return b.date.Compare(a.date) })
	return all
}

func (c Cost) place() (part, row string) {
	switch {
	case c.Subject == ratesRow:
		return ratesRow, ratesRow
	case len(busyRowsNamed(c.Subject)) > 0:
		return busyProfile, c.Subject
	case c.Metric == costPrice:
		return pricePart, pathRow
	case strings.HasPrefix(c.Metric, pathRow):
		return pathRow, c.Subject
	case c.Metric == costHostCPU:
		return quietRow, quietRow
	}
	return costRow, costRow
}

// stockEtcdVersion appears only if the packages were measured too.
var stockEtcdVersion = regexp.MustCompile(`, etcd-server [^,]+`)

func (o origin) build() string { return stockEtcdVersion.ReplaceAllString(o.environment, "") }

// buildLine names the page's build, which is that of the newest result.
func (r results) buildLine() string {
	all := r.origins()
	if len(all) == 0 {
		return ""
	}
	environment := all[0].environment
	for _, o := range all {
		if o.build() == all[0].build() && len(o.environment) > len(environment) {
			environment = o.environment
		}
	}
	return fmt.Sprintf("\nMeasured in %s with %s.\n", all[0].date.Format("2006-01"), environment)
}

// otherBuildNotes names the results of a part that are not of the page's build.
func (r results) otherBuildNotes(part string) (text string) {
	all := r.origins()
	byBuild, totalBySystem := map[string][]origin{}, map[string]int{}
	for _, o := range all {
		if o.part == part {
			byBuild[o.build()] = append(byBuild[o.build()], o)
			totalBySystem[o.system]++
		}
	}
	for _, build := range slices.Sorted(maps.Keys(byBuild)) {
		if build == all[0].build() {
			continue
		}
		which := "these results"
		if len(byBuild) > 1 {
			which = nameRows(byBuild[build], totalBySystem)
		}
		text += fmt.Sprintf("\n**Another build** measured %s:\n%s.\n", which, build)
	}
	return text
}

// nameRows lists the rows of some results by system.
func nameRows(some []origin, totalBySystem map[string]int) string {
	rows := map[string][]string{}
	for _, o := range some {
		rows[o.system] = append(rows[o.system], "`"+o.row+"`")
	}
	var names []string
	for _, system := range slices.Sorted(maps.Keys(rows)) {
		which := "all rows"
		if len(rows[system]) < totalBySystem[system] {
			slices.Sort(rows[system])
			which = strings.Join(slices.Compact(rows[system]), ", ")
		}
		if _, isPackages := timersBySystem[system]; isPackages {
			system = "the " + systemTitles[system]
		}
		names = append(names, which+" of "+system)
	}
	return strings.Join(names, "; ")
}
