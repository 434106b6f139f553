package node

import (
	"strings"
	"testing"
)

func TestDecideReady(t *testing.T) {
	all := Obstacles{Daemon: "daemon", Host: "host", Data: "data", Copy: "copy", Patroni: "patroni"}
	for _, c := range []struct {
		step Step
		o    Obstacles
		want string
	}{
		{StepRestart, all, "host data"}, // the primary must be able to leave a node that needs a reset
		{StepReboot, all, "daemon host data patroni"},
		{StepSendCopy, all, "data copy"},
		{StepReceiveCopy, all, "host patroni"}, // the copy replaces the data
		{StepReboot, Obstacles{Daemon: "key", Host: "key"}, "key"},
		{StepReboot, Obstacles{}, ""},
	} {
		if got := strings.Join(decideReady(c.step, c.o), " "); got != c.want {
			t.Errorf("%s, with %+v: got %q, want %q", c.step, c.o, got, c.want)
		}
	}
}
