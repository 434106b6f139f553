package secrets

import (
	"net/netip"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
)

func TestDecideRotation(t *testing.T) {
	trust, sign, done := cluster.CATrust, cluster.CASign, cluster.CADone
	for _, tc := range []struct {
		name                 string
		phase                cluster.CAPhase
		step                 string
		unconfirmed, joining []string
		action               caAction
		reason               string
	}{
		{"start", done, api.RotateCAStart, nil, nil, caStart, ""},
		{"start again, to wait", trust, api.RotateCAStart, []string{"n2"}, nil, caAwait, ""},
		{"start again, all have confirmed", trust, api.RotateCAStart, nil, nil, caAwait, ""},
		{"start while the next signs", sign, api.RotateCAStart, nil, nil, caRefuse, "--finish"},
		{"start before the last has ended", done, api.RotateCAStart, []string{"n2"}, nil, caRefuse,
			"confirmed the end of the last rotation (n2)"},
		{"start while a node joins", done, api.RotateCAStart, nil, []string{"n3"}, caRefuse, "n3 is still joining"},
		{"sign", trust, api.RotateCASign, nil, nil, caSign, ""},
		{"sign while one does not trust the next", trust, api.RotateCASign, []string{"n2", "w"},
			nil, caRefuse, "confirmed the step before (n2, w)"},
		{"sign while a node joins", trust, api.RotateCASign, nil, []string{"n3"}, caRefuse, "n3 is still joining"},
		{"sign again, to wait", sign, api.RotateCASign, []string{"n2"}, nil, caAwait, ""},
		{"sign without a start", done, api.RotateCASign, nil, nil, caRefuse, "begin one"},
		{"finish", sign, api.RotateCAFinish, nil, nil, caDrop, ""},
		{"finish while one still has old certificates", sign, api.RotateCAFinish,
			[]string{"w"}, nil, caRefuse, "pgha rotate ca --sign again"},
		{"finish before the next signs", trust, api.RotateCAFinish, nil, nil, caRefuse, "does not sign yet"},
		{"finish again, to wait", done, api.RotateCAFinish, []string{"n2"}, nil, caAwait, ""},
		{"finish what was not begun", done, api.RotateCAFinish, nil, nil, caRefuse, "begin one"},
		{"back from signing", sign, api.RotateCABack, nil, nil, caRollBack, ""},
		{"back from signing, while one is down", sign, api.RotateCABack, []string{"n2"}, nil, caRollBack, ""},
		{"back from the start", trust, api.RotateCABack, nil, nil, caDrop, ""},
		{"back from a start that never signed, while one is down", trust, api.RotateCABack, []string{"n2"}, []string{"n3"}, caDrop, ""},
		{"back from nothing", done, api.RotateCABack, nil, nil, caRefuse, "nothing to go back from"},
		{"no step", trust, "jump", nil, nil, caRefuse, "is not a step"},
	} {
		action, reason := decideRotation(rotationFacts{phase: tc.phase, signed: tc.phase == sign,
			unconfirmed: tc.unconfirmed, joining: tc.joining}, tc.step)
		if action != tc.action || !strings.Contains(reason, tc.reason) || (action == caRefuse) != (reason != "") {
			t.Errorf("%s: plan %d, %q; want %d, %q", tc.name, action, reason, tc.action, tc.reason)
		}
	}
}

// A CA must stay trusted while nodes may have its certificates.
func TestDecideRotationDropsCASafely(t *testing.T) {
	trust, sign := cluster.CATrust, cluster.CASign
	for _, tc := range []struct {
		name   string
		facts  rotationFacts
		step   string
		action caAction
		reason string
	}{
		{"back from signing and once more, all have confirmed", rotationFacts{phase: trust, signed: true}, api.RotateCABack, caDrop, ""},
		{"back from signing and once more, while one is down",
			rotationFacts{phase: trust, signed: true, unconfirmed: []string{"n2"}}, api.RotateCABack, caAwait, ""},
		{"back from signing and once more, while a node joins", rotationFacts{phase: trust, signed: true, unconfirmed: []string{"n3"},
			joining: []string{"n3"}}, api.RotateCABack, caRefuse, "n3 is still joining"},
		{"back from signing and once more, with nodes of a past generation", rotationFacts{phase: trust, signed: true,
			former: []string{"n2"}}, api.RotateCABack, caRefuse, "rotate ca --back --former-destroyed"},
		{"back from signing, with nodes of a past generation", rotationFacts{phase: sign, signed: true, former: []string{"n2"}},
			api.RotateCABack, caRollBack, ""},
		{"back from a start that never signed, with nodes of a past generation",
			rotationFacts{phase: trust, former: []string{"n2"}}, api.RotateCABack, caDrop, ""},
		{"sign again after back", rotationFacts{phase: trust, signed: true}, api.RotateCASign, caSign, ""},
		{"finish, with nodes of a past generation", rotationFacts{phase: sign, signed: true, former: []string{"n2", "w"}},
			api.RotateCAFinish, caRefuse, "n2 and w, of a replaced generation"},
		{"finish, with nodes of a past generation: what to do", rotationFacts{phase: sign, signed: true, former: []string{"n2"}},
			api.RotateCAFinish, caRefuse, "rotate ca --finish --former-destroyed"},
	} {
		action, reason := decideRotation(tc.facts, tc.step)
		if action != tc.action || !strings.Contains(reason, tc.reason) || (action == caRefuse) != (reason != "") {
			t.Errorf("%s: plan %d, %q; want %d, %q", tc.name, action, reason, tc.action, tc.reason)
		}
	}
}

func TestAbsentMembers(t *testing.T) {
	member := func(name, addr string) cluster.Member {
		return cluster.Member{Name: name, Addr: netip.MustParseAddr(addr)}
	}
	members := []cluster.Member{member("n1", "10.0.0.1"), member("n2", "10.0.0.2"), member("w", "10.0.0.9")}
	former := []cluster.Member{member("n2", "10.0.0.2"), member("w", "10.0.0.3"), member("n4", "10.0.0.4")}
	if got := strings.Join(absentMembers(former, members), ", "); got != "w (10.0.0.3), n4 (10.0.0.4)" {
		t.Errorf("members of past generations that may come back: %s", got)
	}
}

func TestFormatBlockers(t *testing.T) {
	for _, tc := range []struct {
		unreachable, waiting []string
		want                 string
	}{
		{nil, nil, ""},
		{[]string{"n2"}, nil, "n2 does not answer"},
		{[]string{"n2", "w"}, []string{"n1 (its etcd is starting)"}, "n2 and w do not answer; waiting for n1 (its etcd is starting)"},
	} {
		if got := formatBlockers(tc.unreachable, tc.waiting); got != tc.want {
			t.Errorf("blocked(%v, %v) = %q, want %q", tc.unreachable, tc.waiting, got, tc.want)
		}
	}
}
