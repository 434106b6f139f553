package main

import (
	"fmt"
	"strings"
)

// rateComparison is a line of the table of rates.
type rateComparison struct {
	title, figure           string
	plainTitle, plainFigure string
	limit                   float64 // of timeRatio, or 0
}

var rateComparisons = []rateComparison{
	{"`pgha backup now --full`", figureBackup, "plain pgBackRest", figurePgBackRest, 1.15},
	{"`pgha backup now --full`", figureBackup, "`pg_basebackup`", figurePlainBackup, 0},
	{"`pgha restore --to latest --beside`", figureRestore, "`cp` and recovery", figurePlainRestore, 0},
	{"`pgha doctor --data`", figureVerify, "`pg_checksums`", figurePlainVerify, 1.5},
}

func (r results) rates(figure string) sample { return r.cost("pgha", figure, ratesRow) }

// timeRatio is pgha's time ÷ the reference's, or 0 if they were not measured.
func (c rateComparison) timeRatio(r results) float64 {
	if len(r.rates(c.figure)) == 0 {
		return 0
	}
	return r.rates(c.plainFigure).median() / r.rates(c.figure).median()
}

func (c rateComparison) missesGoal(r results) bool { return c.limit > 0 && c.timeRatio(r) > c.limit }

func (r results) rateTable() string {
	var b strings.Builder
	for _, c := range rateComparisons {
		rates := r.rates(c.figure)
		if c.timeRatio(r) == 0 {
			continue
		}
		goal := "–"
		if c.limit > 0 {
			goal = fmt.Sprint("at most ", c.limit)
		}
		if c.missesGoal(r) {
			goal += ": **missed**"
		}
		fmt.Fprintf(&b, "| %s | %d | %s | %s | %s | %.2f | %s |\n", c.title, len(rates), rates.summary(" MB/s", formatInt),
			c.plainTitle, r.rates(c.plainFigure).summary(" MB/s", formatInt), c.timeRatio(r), goal)
	}
	const header = "| command | runs | rate | reference | its rate | time, pgha ÷ reference | goal |\n|---|--:|--:|---|--:|--:|---|"
	return table(header, b.String()) + r.backupCostNote()
}

func (r results) backupCostNote() string {
	if len(r.rates(figurePgBackRest)) == 0 {
		return ""
	}
	cpu := func(figure string) float64 { return r.rates(figure + cpuSuffix).median() }
	return fmt.Sprintf("\nThe database has %.0f MB, which is %.1f times the size of pgha's backup.\n"+
		"The machine used %.1f s of CPU time during that backup, %.1f s with plain pgBackRest, and %.1f s with `pg_basebackup`.\n",
		r.rates(figureDatabaseMB).median(), r.rates(figureCompression).median(),
		cpu(figureBackup), cpu(figurePgBackRest), cpu(figurePlainBackup))
}
