package drivers

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestOneTimerEndsTheWait(t *testing.T) {
	userTimeout := regexp.MustCompile(`(?i)tcp_user_timeout\W+7000`)
	for _, c := range Clients {
		for _, batch := range []bool{false, true} {
			target := twoNodes()
			target.Batch = batch
			out := configure(t, c.Name, target)
			onSocket := c.UserTimeoutOption != "" && !batch
			if userTimeout.MatchString(out.Text) != onSocket || slices.Contains(out.Sysctls, "net.ipv4.tcp_retries2=5") == onSocket {
				t.Errorf("%s, batch %t: %+v", c.Name, batch, out)
			}
			wants := []string{"any large send", "--batch"}
			if !onSocket {
				wants = append([]string{"15 minutes", "about 13 s"}, out.Sysctls...)
			}
			for _, want := range wants {
				if !strings.Contains(strings.Join(out.Notes, " "), want) {
					t.Errorf("%s, batch %t: the notes lack %q: %q", c.Name, batch, want, out.Notes)
				}
			}
		}
	}
}

func TestReplyLimitNeedsFlagAndStatementTimeout(t *testing.T) {
	statementTimeout := regexp.MustCompile(`statement_timeout(%3D|\W+)30000`)
	for _, c := range Clients {
		if c.ReplyOption == "" {
			continue
		}
		limit := regexp.MustCompile(c.ReplyOption + `[=(][1-9]`)
		if text := configure(t, c.Name, twoNodes()).Text; limit.MatchString(text) || strings.Contains(text, "statement_timeout") {
			t.Errorf("%s has a limit by default:\n%s", c.Name, text)
		}
		for _, pooled := range []bool{false, true} {
			target := twoNodes()
			target.ReplyTimeout, target.RejectsOptions = 40*time.Second, pooled
			out := configure(t, c.Name, target)
			notes := strings.Join(out.Notes, " ")
			if !limit.MatchString(out.Text) || statementTimeout.MatchString(out.Text) == pooled ||
				statementTimeout.MatchString(notes) != pooled || !strings.Contains(notes, "may have committed") {
				t.Errorf("%s, pooled %t: %+v", c.Name, pooled, out)
			}
		}
	}
}

func TestInvalidVariants(t *testing.T) {
	for _, c := range []struct {
		client  string
		variant Variant
		want    string
	}{
		{"jdbc", Variant{ReplyTimeout: -time.Minute}, "from 2s to 24h"},
		{"jdbc", Variant{ReplyTimeout: time.Second}, "from 2s to 24h"},
		{"jdbc", Variant{ReplyTimeout: 25 * time.Hour}, "from 2s to 24h"},
		{"jdbc", Variant{ReplyTimeout: 2500 * time.Millisecond}, "whole seconds"},
		{"jdbc", Variant{ReplyTimeout: time.Minute, Batch: true}, "only one"},
		{"libpq", Variant{ReplyTimeout: time.Minute}, "jdbc, hikari"},
	} {
		client, err := Find(c.client)
		if err == nil {
			_, err = client.Configure(Target{Variant: c.variant})
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s with %+v: %v, want %q", c.client, c.variant, err, c.want)
		}
	}
}
