package doctor

import (
	"errors"
	"strings"
	"testing"
	"time"

	"pgha/internal/base/host"
	"pgha/internal/base/remedy"
	"pgha/internal/model/config"
	"pgha/systemd"
)

func stoppedUnit() downFacts {
	return downFacts{unitBinary: "/usr/bin/pgha", executable: "/root/new pgha", unit: systemd.UnitState{
		LoadState: "loaded", ActiveState: "inactive", UnitFileState: "enabled", Result: "success", Program: "/usr/bin/pgha",
	}}
}

func TestDecideDaemonFailure(t *testing.T) {
	const dropIn = "/etc/systemd/system/pgha.service.d/x.conf"
	loop := func(f *downFacts, result string, status int) {
		f.unit.ActiveState, f.unit.SubState, f.unit.Restarts = "activating", "auto-restart", 9
		f.unit.Result, f.unit.ExitStatus = result, status
	}
	exit := lastExit{Cause: "etcd: bad page"}
	nginx := &host.Listener{Port: 8432, Process: "nginx", PID: 7}
	for name, c := range map[string]struct {
		change           func(*downFacts)
		message, command string
	}{
		"stopped":              {func(*downFacts) {}, "its unit was stopped", startCommand},
		"stopped after a loop": {func(f *downFacts) { f.exit = exit }, "its unit was stopped", startCommand},
		"stopped with drop-in": {func(f *downFacts) { f.dropIn = dropIn }, "its unit was stopped", startCommand},
		"disabled":             {func(f *downFacts) { f.unit.UnitFileState = "disabled" }, "pgha.service is disabled", remedy.Fix},
		"queued":               {func(f *downFacts) { f.unit.Queued = true }, "waits for other units", ""},
		"starting":             {func(f *downFacts) { f.unit.ActiveState, f.exit = "activating", exit }, "its unit is starting", ""},
		"foreground":           {func(f *downFacts) { f.foreground = true }, "not running", "pgha run"},
		"removed":              {func(f *downFacts) { f.state.Removed = &config.Removal{} }, "was removed", ""},
		"failed disk":          {func(f *downFacts) { f.failedDisks = "/data is read-only" }, "/data is read-only", ""},
		"immutable":            {func(f *downFacts) { loop(f, "exit-code", 1); f.immutable = "/x" }, "/x is immutable", "chattr -i /x/"},
		"port":                 {func(f *downFacts) { loop(f, "exit-code", 1); f.taken = nginx }, "port 8432 is taken by nginx", "kill 7"},
		"port while stopped":   {func(f *downFacts) { f.taken = nginx }, "port 8432", "kill 7 && " + startCommand},
		"unknown exit": {func(f *downFacts) { loop(f, "exit-code", 1); f.exit, f.dropIn = exit, dropIn },
			"exiting: etcd: bad page", ""},
		"full disk":          {func(f *downFacts) { loop(f, "exit-code", 1); f.exit, f.fullDisk = exit, "/var" }, "/var is full", ""},
		"panic":              {func(f *downFacts) { loop(f, "exit-code", 2); f.exit, f.dropIn = exit, dropIn }, "exit-code, status 2", ""},
		"killed":             {func(f *downFacts) { loop(f, "signal", 9); f.exit, f.dropIn = exit, dropIn }, "signal, status 9", ""},
		"drop-in fails":      {func(f *downFacts) { loop(f, "exit-code", 1); f.dropIn = dropIn }, dropIn, remedy.Fix},
		"drop-in, old exit":  {func(f *downFacts) { loop(f, "exit-code", 226); f.exit, f.dropIn = exit, dropIn }, dropIn, remedy.Fix},
		"drop-in is invalid": {func(f *downFacts) { f.unit.LoadState, f.dropIn = "bad-setting", dropIn }, dropIn, remedy.Fix},
		"drop-in skips":      {func(f *downFacts) { f.unit.Skipped, f.dropIn = true, dropIn }, dropIn, remedy.Fix},
		"binary": {func(f *downFacts) { f.unit.Lost = "is gone" },
			"/usr/bin/pgha, which is gone", "'/root/new pgha' doctor --fix"},
		"masked": {func(f *downFacts) { f.unitBinary, f.unit.Damage, f.dropIn = "", []string{"/u is masked"}, dropIn },
			"/u is masked", remedy.Fix},
		"a file":     {func(f *downFacts) { f.startErr = remedy.With(errors.New("/k is empty"), "fix k") }, "/k is empty", "fix k"},
		"no command": {func(f *downFacts) { loop(f, "exit-code", 1); f.startErr = errors.New("line 3") }, "line 3", ""},
		"a mount hides the files": {func(f *downFacts) { f.unit.Unmounted, f.startErr = []string{"/my data"}, config.ErrNoNode },
			"/my data is not mounted", "mount '/my data' && " + startCommand},
	} {
		f := stoppedUnit()
		c.change(&f)
		d := decideDaemonFailure(f)
		if !strings.Contains(d.Message, c.message) || d.Command != c.command || (d.DropIn != "") != (c.message == dropIn) {
			t.Errorf("%s: %+v", name, d)
		}
		if f.unit.IsStarted() && strings.Contains(d.Remedy(), startCommand) {
			t.Errorf("%s: advises starting a unit that is started: %s", name, d.Remedy())
		}
		if _, command := remedy.Split(d.Err()); command != c.command {
			t.Errorf("%s: the error has the command %q", name, command)
		}
	}
}

func TestLastExit(t *testing.T) {
	p := config.Paths{Run: t.TempDir()}
	RecordExit(p, remedy.With(errors.New("cause"), "command"))
	if got := readLastExit(p, time.Time{}); got.Cause != "cause" || got.Command != "command" {
		t.Errorf("recorded %+v", got)
	}
	if got := readLastExit(p, time.Now().Add(time.Hour)); got.Cause != "" {
		t.Errorf("the exit of an earlier node: %+v", got)
	}
	ForgetExit(p)
	if got := readLastExit(p, time.Time{}); got.Cause != "" {
		t.Errorf("after ForgetExit: %+v", got)
	}
}
