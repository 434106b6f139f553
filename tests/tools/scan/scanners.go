package main

import (
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"pgha/internal/host/harden"
)

// Run holds the scan results for a hardening stage.
type Run struct {
	Profile string `json:"profile"` // of pgha harden; "" before it

	Score         float64 `json:"cis_score"` // of 100
	Pass          int     `json:"cis_pass"`
	Fail          int     `json:"cis_fail"`
	NotApplicable int     `json:"cis_not_applicable"`
	Unknown       int     `json:"cis_unknown"` // the scanner could not tell

	LynisIndex int `json:"lynis_index"` // of 100

	CIS   []string `json:"cis_findings"`   // rules that failed
	Lynis []string `json:"lynis_findings"` // tests, with the detail that some have

	// Host and Postgres are the results of pgha harden check for the strict profile.
	Host     Rules `json:"host"`
	Postgres Rules `json:"postgres"`
}

// Rules summarizes the results of pgha harden rules.
type Rules struct {
	OK      int      `json:"ok"`
	Wrong   []string `json:"wrong,omitempty"`   // failed rules
	Skipped []string `json:"skipped,omitempty"` // do not apply to this host
}

const (
	profileID  = "xccdf_org.ssgproject.content_profile_cis_level1_server"
	rulePrefix = "xccdf_org.ssgproject.content_rule_"
)

// scan runs both scanners concurrently.
func (r *Run) scan(ctx context.Context, v *vm) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	errs := make(chan error, 2)
	go func() { errs <- r.runOpenSCAP(ctx, v) }()
	go func() { errs <- r.runLynis(ctx, v) }()
	first := <-errs
	if first != nil {
		cancel()
	}
	return errors.Join(first, <-errs)
}

func (r *Run) runOpenSCAP(ctx context.Context, v *vm) error {
	const eval = "sudo -A sh -c 'oscap xccdf eval --profile " + profileID +
		" --results /root/results.xml /root/ssg.xml >/root/oscap.log 2>&1; code=$?; " +
		"if [ $code != 0 ] && [ $code != 2 ]; then tail /root/oscap.log >&2; exit $code; fi; cat /root/results.xml'"
	out, err := v.runScript(ctx, nil, eval)
	if err != nil {
		return fmt.Errorf("scan with OpenSCAP: %w", err)
	}
	return r.readXCCDF(strings.NewReader(out))
}

// readXCCDF parses the score and the rule results from oscap's output.
func (r *Run) readXCCDF(in io.Reader) error {
	d := xml.NewDecoder(in)
	scored := false
	for {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("read results of OpenSCAP: %w", err)
		}
		start, ok := token.(xml.StartElement)
		if !ok {
			continue
		}
		switch start.Name.Local {
		case "score":
			var text string
			if err := d.DecodeElement(&text, &start); err != nil {
				return fmt.Errorf("read score of OpenSCAP: %w", err)
			}
			r.Score, err = strconv.ParseFloat(strings.TrimSpace(text), 64)
			if err != nil {
				return fmt.Errorf("read score of OpenSCAP: %w", err)
			}
			scored = true
		case "rule-result":
			var result struct {
				Rule   string `xml:"idref,attr"`
				Result string `xml:"result"`
			}
			if err := d.DecodeElement(&result, &start); err != nil {
				return fmt.Errorf("read result of OpenSCAP: %w", err)
			}
			r.count(strings.TrimPrefix(result.Rule, rulePrefix), result.Result)
		}
	}
	if !scored {
		return errors.New("read results of OpenSCAP: they have no score")
	}
	slices.Sort(r.CIS)
	return nil
}

func (r *Run) count(rule, result string) {
	switch result {
	case "pass":
		r.Pass++
	case "fail":
		r.Fail++
		r.CIS = append(r.CIS, rule)
	case "notapplicable":
		r.NotApplicable++
	case "notselected": // of other profiles
	default: // notchecked, error, unknown: need manual review
		r.Unknown++
	}
}

func (r *Run) runLynis(ctx context.Context, v *vm) error {
	const audit = "sudo -A sh -c 'rm -f /var/log/lynis-report.dat; lynis audit system --quick --no-colors >/root/lynis.out 2>&1; cat /var/log/lynis-report.dat'"
	out, err := v.runScript(ctx, nil, audit)
	if err != nil {
		return fmt.Errorf("scan with Lynis: %w", err)
	}
	return r.readLynis(out)
}

// readLynis parses the hardening index and the findings from a Lynis report.
func (r *Run) readLynis(report string) error {
	var err error
	for line := range strings.Lines(report) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		switch key {
		case "hardening_index":
			r.LynisIndex, err = strconv.Atoi(value)
			if err != nil {
				return fmt.Errorf("read index of Lynis: %w", err)
			}
		case "warning[]", "suggestion[]":
			// test|text|detail|solution|
			f := strings.Split(value, "|")
			finding := f[0]
			if len(f) > 2 && f[2] != "-" && f[2] != "" {
				finding += " " + f[2]
			}
			r.Lynis = append(r.Lynis, finding)
		}
	}
	if r.LynisIndex == 0 {
		return errors.New("read report of Lynis: it has no index")
	}
	slices.Sort(r.Lynis)
	r.Lynis = slices.Compact(r.Lynis)
	return nil
}

func (r *Run) runHardenCheck(ctx context.Context, v *vm) error {
	out, err := v.runScript(ctx, nil, "sudo -A pgha harden check --profile strict --json || test $? = 2")
	if err != nil {
		return err
	}
	return r.readHardenReport(out)
}

// readHardenReport splits the output of pgha harden check into host and PostgreSQL rules.
func (r *Run) readHardenReport(out string) error {
	var report harden.Report
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		return fmt.Errorf("read what pgha harden check says: %w", err)
	}
	for _, result := range report.Results {
		rules := &r.Host
		if strings.HasPrefix(result.ID, "pg-") {
			rules = &r.Postgres
		}
		switch result.Status {
		case harden.OK:
			rules.OK++
		case harden.Skipped:
			rules.Skipped = append(rules.Skipped, result.ID)
		default:
			rules.Wrong = append(rules.Wrong, result.ID)
		}
	}
	if r.Host.OK == 0 {
		return errors.New("read what pgha harden check says: no rule holds")
	}
	return nil
}
