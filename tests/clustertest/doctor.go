package clustertest

import (
	"bytes"
	"encoding/json"
	"errors"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"pgha/internal/lab/testbed"
	"pgha/internal/ui/doctor"
)

// busy are the checks that a machine on which many tests run fails with reason.
var busy = []string{"load", "disk-speed", "latency", "memory", "disk-space", "swap"}

// Wrong returns what a doctor's report finds wrong, but for what may be so of the
// machine that runs the tests.
func Wrong(r doctor.Report) []doctor.Finding {
	return slices.DeleteFunc(slices.Clone(r.Findings), func(f doctor.Finding) bool {
		return f.Severity <= doctor.Note || slices.Contains(busy, f.ID)
	})
}

// Diagnose runs pgha doctor on a host, whose exit status has to be that of the
// worst finding.
func (r *Cluster) Diagnose(t *testing.T, host string, args ...string) doctor.Report {
	t.Helper()
	cmd := r.Host(host).Command(Within(t, Wait), r.bin, append([]string{"doctor", "--json"}, args...)...)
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

// Finds waits until pgha doctor on a host has a finding that says all the words: a
// fault takes a moment to show.
func (r *Cluster) Finds(t *testing.T, host, id string, s doctor.Severity, words ...string) doctor.Finding {
	t.Helper()
	var found doctor.Finding
	err := testbed.Until(Within(t, Wait), "a finding about "+id, func() error {
		report := r.Diagnose(t, host)
		for _, f := range report.Findings {
			if f.ID != id || f.Severity != s {
				continue
			}
			text, whole := f.Found+" -> "+f.Command, true
			for _, w := range words {
				whole = whole && strings.Contains(text, w)
			}
			if whole {
				found = f
				return nil
			}
		}
		return errors.New(Printed(report))
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// NothingWrong waits until pgha doctor finds nothing on a host, whatever the machine
// that runs the test is like.
func (r *Cluster) NothingWrong(t *testing.T, host string) {
	t.Helper()
	err := testbed.Until(Within(t, Wait), "pgha doctor to find nothing", func() error {
		if report := r.Diagnose(t, host); len(Wrong(report)) > 0 {
			return errors.New(Printed(report))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// Printed is a report as pgha doctor --all prints it.
func Printed(report doctor.Report) string {
	var b strings.Builder
	doctor.Print(&b, report, true)
	return b.String()
}
