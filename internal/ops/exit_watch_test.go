package ops

import (
	"errors"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/pg/patroni"
)

func TestExitWatch(t *testing.T) {
	exiting := func(program, node string) api.Status {
		c := api.CodeProcessFailing.New(program+" keeps exiting", "pgha logs")
		return api.Status{Conditions: api.Conditions{c.About(program).On(node)}}
	}
	diagnosed := exiting("patroni", "n2")
	diagnosed.Next = api.NextSteps{{Action: api.StepRepairHost, Node: "n2", Command: "apt-get install x", Text: "no x: apt-get install x"}}
	adoption := api.Status{Conditions: api.Conditions{api.CodeProcessStart.New("not adopted", "").About("patroni").On("n2")}}
	noStart := api.Status{Members: []api.MemberStatus{{Name: "n2", State: patroni.StartFailed, StartFailure: "no memory"}}}
	for name, c := range map[string]struct {
		status       api.Status
		samples      string // x shows the status, and a dot a healthy one
		interval     time.Duration
		databaseOnly bool
		want         string
	}{
		"one exit":         {exiting("patroni", "n2"), "..xx............", time.Second, false, ""},
		"a slow status":    {exiting("patroni", "n2"), "xx..", 30 * time.Second, false, ""},
		"rare exits":       {exiting("patroni", "n2"), strings.Repeat("xx...", 9), 30 * time.Second, false, ""},
		"growing pauses":   {exiting("patroni", "n2"), "x.xx.xxxx.xxxxxxxx", time.Second, true, "patroni keeps exiting"},
		"a known cause":    {diagnosed, "xxxxxxxxxxx", time.Second, false, "Next step: no x: apt-get install x"},
		"no adoption":      {adoption, "xxxxxxxxxxxx", time.Second, false, ""},
		"another node":     {exiting("patroni", "n1"), "xxxxxxxxxxxx", time.Second, false, ""},
		"HAProxy in setup": {exiting("haproxy", "n2"), "xxxxxxxxxxxx", time.Second, false, "haproxy keeps exiting"},
		"HAProxy, a copy":  {exiting("haproxy", "n2"), "xxxxxxxxxxxx", time.Second, true, ""},
		"a failed start":   {noStart, "xxxxxxxxxxxx..", time.Second, false, ""},
		"failing starts":   {noStart, strings.Repeat("x", 61), time.Second, true, "no memory"},
	} {
		watch, now := ExitWatch{DatabaseOnly: c.databaseOnly}, time.Now()
		var err error
		for i := 0; i < len(c.samples) && err == nil; i++ {
			now = now.Add(c.interval)
			err = watch.Observe(map[byte]api.Status{'x': c.status}[c.samples[i]], "n2", now)
		}
		if errors.Is(err, ErrKeepsFailing) != (c.want != "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
