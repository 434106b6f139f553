package clustertest

import (
	"bytes"
	"encoding/json"
	"errors"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"pgha/internal/ui/doctor"
	"pgha/tests/kit/testbed"
)

// loadSensitiveChecks may legitimately fail on a machine that runs many tests.
var loadSensitiveChecks = []string{"load", "disk-speed", "latency", "memory", "disk-space", "swap"}

// SignificantFindings returns the findings more severe than a note, except for checks that depend on the test machine's load.
func SignificantFindings(r doctor.Report) []doctor.Finding {
	return slices.DeleteFunc(slices.Clone(r.Findings), func(f doctor.Finding) bool {
		return f.Severity <= doctor.Note || slices.Contains(loadSensitiveChecks, f.ID)
	})
}

// RunDoctor runs pgha doctor on a host and checks that the exit status matches the worst finding.
func (c *Cluster) RunDoctor(t *testing.T, host string, args ...string) doctor.Report {
	t.Helper()
	cmd := c.Host(host).Command(Within(t, Timeout), c.bin, append([]string{"doctor", "--json"}, args...)...)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	code := 0
	if err := cmd.Run(); err != nil {
		var exit *exec.ExitError
		if !errors.As(err, &exit) {
			t.Fatal(err)
		}
		code = exit.ExitCode()
	}
	var report doctor.Report
	if err := json.Unmarshal(out.Bytes(), &report); err != nil {
		t.Fatalf("pgha doctor on %s: %v: %s%s", host, err, out.String(), errs.String())
	}
	if code != report.Worst.ExitCode() {
		t.Errorf("pgha doctor on %s ends with %d, the worst finding is %s", host, code, report.Worst)
	}
	return report
}

// AwaitFinding waits until pgha doctor on a host reports a finding that contains each string in wants. Faults take a moment to show.
func (c *Cluster) AwaitFinding(t *testing.T, host, id string, s doctor.Severity, wants ...string) doctor.Finding {
	t.Helper()
	var found doctor.Finding
	err := testbed.Until(Within(t, Timeout), "a finding about "+id, func() error {
		report := c.RunDoctor(t, host)
		for _, f := range report.Findings {
			if f.ID != id || f.Severity != s {
				continue
			}
			text, matches := f.Found+" -> "+f.Command, true
			for _, w := range wants {
				matches = matches && strings.Contains(text, w)
			}
			if matches {
				found = f
				return nil
			}
		}
		return errors.New(FormatReport(report))
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// AwaitNoFindings waits until pgha doctor on a host reports no SignificantFindings.
func (c *Cluster) AwaitNoFindings(t *testing.T, host string) {
	t.Helper()
	err := testbed.Until(Within(t, Timeout), "pgha doctor to find nothing", func() error {
		if report := c.RunDoctor(t, host); len(SignificantFindings(report)) > 0 {
			return errors.New(FormatReport(report))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// FormatReport formats a report like pgha doctor --all.
func FormatReport(report doctor.Report) string {
	var b strings.Builder
	doctor.Print(&b, report, true)
	return b.String()
}
