package findings

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgha/api"
)

func TestDecideChange(t *testing.T) {
	now := time.Date(2026, 3, 3, 8, 0, 0, 0, time.UTC)
	index := api.CodeInvalidIndex.New("", "")
	present := api.Conditions{index.About("a").On("n1"), index.About("a").On("n2").CriticalIf(true), index.About("b c").On("n1")}
	present = append(present, api.Condition{Code: api.ChecklistCode, Severity: api.SeverityNote, Subject: "drill"})
	stored := []api.Acknowledgement{
		{Code: index.Code, Subject: "a", Severity: api.SeverityWarning, Until: now.Add(time.Minute)},
		{Code: index.Code, Subject: "expired", Until: now},
	}
	for name, c := range map[string]struct {
		code     api.Code
		subject  string
		duration time.Duration
		want     string
	}{
		"all of a code":   {index.Code, "", time.Hour, "[a critical 1h0m0s b c warning 1h0m0s]"},
		"one":             {index.Code, "b c", time.Hour, "[a warning 1m0s b c warning 1h0m0s]"},
		"end":             {index.Code, "a", 0, "[]"},
		"end of another":  {api.CodeLockQueue, "", 0, "[a warning 1m0s]"},
		"unknown subject": {index.Code, "x", time.Hour, "invalid_index 'b c'"},
		"absent":          {api.CodeLockQueue, "", time.Hour, "there is no finding lock_queue"},
		"checklist":       {api.ChecklistCode, "drill", time.Hour, "[a warning 1m0s drill note 1h0m0s]"},
		"unknown item":    {api.ChecklistCode, "x", time.Hour, "checklist drill"},
		"redundancy":      {api.CodeCommitsAtRisk, "", time.Hour, "not the code of a finding"},
		"negative":        {index.Code, "", -time.Hour, "365 days"},
		"too long":        {index.Code, "", maxDuration + time.Hour, "365 days"},
	} {
		result, err := decideChange(stored, present, api.AcknowledgeRequest{Code: c.code, Subject: c.subject, For: c.duration}, now)
		var fields []any
		for _, a := range result.all {
			fields = append(fields, a.Subject, a.Severity, a.Until.Sub(now))
		}
		got := fmt.Sprint(fields)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestReleasedSubjectsStillApply(t *testing.T) {
	now := time.Now()
	for subject, f := range map[string]api.Condition{
		"session 12":                 api.CodeLockQueue.New("its first blocker is session 12 (app@app, active)", "").About("app.public.t"),
		"prepared x":                 api.CodeLockQueue.New(`its first blocker is prepared transaction "x" (app@app)`, "").About("app"),
		"reader 12":                  api.CodeVacuumHeldBack.New("in session 12 of user", "").About("reader app@app"),
		"temporary app.pg_temp_3.t1": api.CodeVacuumHeldBack.New("", "").About("temporary app.t1"),
	} {
		stored := []api.Acknowledgement{{Code: f.Code, Subject: subject, Until: now.Add(time.Hour)}}
		if !stored[0].Covers(f, now) || f.HasSubject(subject[:len(subject)-1]) {
			t.Errorf("%s does not select exactly %v", subject, f)
		}
		renewed, _ := decideChange(stored, api.Conditions{f}, api.AcknowledgeRequest{Code: f.Code, Subject: subject, For: time.Hour}, now)
		ended, _ := decideChange(stored, api.Conditions{f}, api.AcknowledgeRequest{Code: f.Code, Subject: f.Subject}, now)
		if len(renewed.all) != 1 || renewed.all[0].Subject != f.Subject || len(ended.changed) != 1 {
			t.Errorf("%s: renewed %v, ended %v", subject, renewed, ended)
		}
	}
}
