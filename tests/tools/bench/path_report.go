package main

import (
	"fmt"
	"strings"
)

func (l pathLoad) missesGoal(ratios sample) bool { return len(ratios) > 0 && ratios.median() < l.goal }

// pathSection renders the measurements of ROWS=path.
func (r results) pathSection() string {
	var b strings.Builder
	for _, route := range pathRoutes {
		title := route.name
		for _, load := range route.loads {
			figure := func(metric string) sample { return r.cost("pgha", metric, route.subject(load)) }
			ratios := figure(costRatio)
			if len(ratios) == 0 {
				continue
			}
			fmt.Fprintf(&b, "| %s | %s | %d | %s | %s | %s | %.0f/s | %.0f / %.0f µs |\n", title, load.name, len(ratios),
				ratios.summary("", formatShort), load.goalCell(ratios), figure(costNoise).summary("", formatShort),
				figure(costReference).median(), figure(costPathCPU).median(), figure(costReferenceCPU).median())
			title = ""
		}
	}
	return table("| route | load | runs | pgha ÷ plain | goal | plain ÷ plain | plain | CPU per transaction, pgha / plain |\n"+
		"|---|---|--:|--:|---|--:|--:|--:|", b.String())
}

func (l pathLoad) goalCell(ratios sample) string {
	switch {
	case l.goal == 0:
		return "–"
	case l.missesGoal(ratios):
		return formatShort(l.goal) + ": **missed**"
	}
	return formatShort(l.goal)
}

// pricePart names the table of priceSteps on the page.
const pricePart = "prices"

func (r results) priceTable() string {
	header, rule := "| CPU time per transaction, plain ÷ pgha |", "|---|"
	for _, load := range priceLoads {
		header += " " + load.name + " |"
		rule += "--:|"
	}
	var b strings.Builder
	for _, step := range priceSteps {
		b.WriteString("| " + step.title + " |")
		for _, load := range priceLoads {
			ratios := r.cost("pgha", costPrice, priceSubject(step.title, load))
			if len(ratios) == 0 {
				return ""
			}
			b.WriteString(" " + ratios.summary("", func(ratio float64) string { return fmt.Sprintf("%.3f", ratio) }) + " |")
		}
		b.WriteString("\n")
	}
	return table(header+"\n"+rule, b.String())
}
