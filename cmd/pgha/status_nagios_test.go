package main

import (
	"bytes"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"pgha/api"
	"pgha/internal/model/config"
)

func TestDecidePluginResult(t *testing.T) {
	of := func(codes ...api.Code) (conditions api.Conditions) {
		for _, code := range codes {
			conditions = append(conditions, code.New(string(code), "remedy"))
		}
		return conditions
	}
	waiting := api.Conditions{{Code: api.CodeCommitWait, BlocksWrites: true}}
	for name, tc := range map[string]struct {
		health     api.Health
		conditions api.Conditions
		state      int
		want       string
	}{
		"a note":          {api.Healthy, of(api.CodeCARotating), 0, "verdict | writable=1;;1:;0;1 nodes_up=3;;;0;3 replay_lag=2048B;;;0\n"},
		"a lost replica":  {api.Degraded, of(api.CodeMemberUnreachable, api.CodeCommitsAtRisk), 1, "WARNING - verdict | writable=1"},
		"strict mode":     {api.Degraded, append(waiting, of(api.CodeStrictWritesWait)...), 2, "strict_writes_wait: remedy | writable=0"},
		"a closed gate":   {api.Degraded, of(api.CodeGateShut), 2, "writable=0"},
		"an hba rule":     {api.Degraded, of(api.CodeHBA), 2, "writable=0"},
		"failing logins":  {api.Degraded, of(api.CodeClientLogin), 2, "writable=0"},
		"read-only":       {api.Degraded, api.Conditions{{Code: api.CodeReadOnly, BlocksWrites: true}}, 2, "writable=0"},
		"only on replica": {api.Degraded, of(api.CodeReadOnly), 1, "writable=1"},
		"a low disk":      {api.Degraded, of(api.CodeDiskLow), 2, "CRITICAL - disk_low: remedy | writable=1"},
		"a finding":       {api.Degraded, of(api.CodeInvalidIndex), 1, "writable=1"},
		"a critical one":  {api.Degraded, api.Conditions{of(api.CodeLockQueue)[0].CriticalIf(true)}, 2, "CRITICAL - lock_queue: remedy"},
		"a restore":       {api.NoLeader, of(api.CodeRestoreRunning), 2, "CRITICAL - verdict | writable=0"},
		"no state":        {api.Unknown, of(api.CodeStateUnknown), 3, "PGHA UNKNOWN - verdict\n"},
		"self-fencing":    {api.Unknown, of(api.CodeStateUnknown, api.CodeFenced), 2, "CRITICAL - fenced: remedy\n"},
	} {
		s := healthyStatus()
		s.Health, s.Conditions, s.Verdict = tc.health, tc.conditions, "verdict"
		var out bytes.Buffer
		if state := decidePluginResult(s).print(&out); state != tc.state || !strings.Contains(out.String(), tc.want) {
			t.Errorf("%s: got %d and %q, want %d and %q", name, state, &out, tc.state, tc.want)
		}
	}
}

func TestPluginPrintsOneLineForAnyText(t *testing.T) {
	random, alphabet := rand.New(rand.NewPCG(1, 2)), []rune("a |\n\r\x00é語")
	for range 200 {
		text := make([]rune, random.IntN(1000))
		for i := range text {
			text[i] = alphabet[random.IntN(len(alphabet))]
		}
		var out bytes.Buffer
		pluginResult{text: string(text), performance: performanceData(healthyStatus(), true)}.print(&out)
		line := strings.TrimSuffix(out.String(), "\n")
		if strings.ContainsAny(line, "\n\r\x00") || strings.Count(line, "|") != 1 || len(line) >= 1024 || !utf8.ValidString(line) {
			t.Fatalf("%q", line)
		}
	}
}

func TestPluginWithoutAnswer(t *testing.T) {
	paths := config.Paths{Run: t.TempDir(), Lib: t.TempDir()}
	if r := runPlugin(t.Context(), paths, time.Minute); r.state != pluginUnknown {
		t.Errorf("a host that is not a node: %+v", r)
	}
	silent, err := new(net.ListenConfig).Listen(t.Context(), "unix", paths.Socket())
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	if r := runPlugin(t.Context(), paths, 50*time.Millisecond); r.state != pluginCritical || !strings.Contains(r.text, "has not answered") {
		t.Errorf("a daemon that hangs: %+v", r)
	}
}
