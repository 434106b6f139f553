package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/base/diskcheck"
	"pgha/internal/base/remedy"
	"pgha/internal/model/config"
	"pgha/systemd"
)

const (
	startCommand = "systemctl start pgha"
	readJournal  = "journalctl -u pgha -n 30 --no-pager"

	// goCrashStatus is the exit status of a Go program after a panic. pgha itself exits with 1, and systemd uses 200 and above.
	goCrashStatus = 2
)

// DaemonFailure is the first cause why the local daemon does not answer, and its remedy.
type DaemonFailure struct {
	Message string
	Action  api.StepAction
	// Advice introduces Command. If no command is known to repair the cause, it is the whole remedy.
	Advice, Command string
	// DropIn is set if this file seems to keep the unit from starting.
	DropIn string
}

// Remedy returns the advice, followed by the command.
func (d *DaemonFailure) Remedy() string {
	if d.Command == "" {
		return d.Advice
	}
	return d.Advice + ": " + d.Command
}

// decideDaemon reports why the daemon is down and how to start it.
func decideDaemon(d *DaemonFailure) verdict {
	if d == nil {
		return verdict{}
	}
	return critical(d.Message, cmp.Or(d.Command, d.Advice))
}

// decideDaemonFailure returns the cause that must be repaired first.
func decideDaemonFailure(f downFacts) *DaemonFailure {
	switch {
	case f.readOnly != nil:
		cause, command := remedy.Split(f.readOnly)
		return repair("pgha does not answer on this host: "+cause, "make it writable, now and after a reboot", f.andStart(command))
	case f.failedDisks != "":
		return repair("pgha does not answer on this host, which has a failed disk: "+f.failedDisks, diskcheck.Remedy, "")
	case f.state.Removed != nil:
		return &DaemonFailure{Message: f.state.Removed.Text(f.state.ClusterName), Action: api.StepAskNode, Advice: config.RemovalRemedy}
	case f.hangs:
		return repair("pgha is running on this host but does not answer",
			"systemd restarts a daemon that hangs; check its log: pgha logs", "")
	}
	d := cmp.Or(decideHostFault(f), decideUnitFault(f), decideExit(f), decideStopped(f))
	parts := []string{"pgha is not running on this host", f.postgres, d.Message}
	if f.state.Node != "" {
		parts[0] += fmt.Sprintf(", which is the %s node %q of cluster %q", f.state.Role, f.state.Node, f.state.ClusterName)
	}
	d.Message = strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), "; ")
	return d
}

func repair(message, advice, command string) *DaemonFailure {
	return &DaemonFailure{Message: message, Action: api.StepRepairHost, Advice: advice, Command: command}
}

func cannotStart(cause, advice, command string) *DaemonFailure {
	return repair("it cannot start: "+cause, advice, command)
}

// isRetried reports whether systemd starts the daemon again without a command.
func (f downFacts) isRetried() bool { return f.unit.IsStarted() || f.unit.Queued }

// andStart adds the start of the unit to a command, unless that is automatic or the operator's business.
func (f downFacts) andStart(command string) string {
	if f.foreground || f.isRetried() {
		return command
	}
	return command + " && " + startCommand
}

// afterRepair is the advice for a cause whose message has a remedy, but no command.
func (f downFacts) afterRepair() string {
	switch {
	case f.foreground:
		return "repair that, then start it: pgha run"
	case f.isRetried():
		return "repair that; systemd keeps trying to start pgha"
	}
	return "repair that, then start it: " + startCommand
}

// decideHostFault returns the first fault of the host that is visible now, or nil.
func decideHostFault(f downFacts) *DaemonFailure {
	switch {
	case len(f.unit.Unmounted) > 0: // first, because its files seem lost
		dir := f.unit.Unmounted[0]
		d := cannotStart("the file system "+dir+" is not mounted", "attach its disk if that is missing, then mount it",
			"mount "+remedy.Quote(dir)+" && "+startCommand)
		d.Action = api.StepMountDisk
		return d
	case f.immutable != "":
		return cannotStart(f.immutable+" is immutable", "make it writable", f.andStart("chattr -i "+remedy.Quote(f.immutable+"/")))
	case f.startErr != nil:
		cause, command := remedy.Split(f.startErr)
		if command == "" {
			return cannotStart(cause, f.afterRepair(), "")
		}
		return cannotStart(cause, "repair it", command)
	case f.taken != nil:
		cause := fmt.Sprintf("port %d is taken by %s", f.taken.Port, f.taken)
		if f.taken.StopCommand() == "" {
			return cannotStart(cause, "find the socket unit that holds it, and disable that: systemctl list-sockets", "")
		}
		return cannotStart(cause, "stop that program", f.andStart(f.taken.StopCommand()))
	}
	return nil
}

// decideUnitFault returns why systemd does not get as far as running the daemon, or nil.
func decideUnitFault(f downFacts) *DaemonFailure {
	u := f.unit
	if f.foreground || f.unitErr != nil {
		return nil
	}
	// The daemon records why it exits, so any other exit comes from the unit. A signal or a panic is no fault of the unit.
	isForeignExit := u.HasExited() && slices.Contains([]string{"exit-code", "protocol", "resources"}, u.Result) &&
		u.ExitStatus != goCrashStatus && !f.hasOwnExit()
	isReplaced := u.Program != f.unitBinary && u.Lost != ""
	switch {
	case f.unitBinary == "" && len(u.Damage) > 0:
		return cannotStart(u.Damage[0], "install the unit again", remedy.Fix)
	case u.Lost != "" && (!isReplaced || f.dropIn == ""):
		return cannotStart(fmt.Sprintf("%s runs %s, which %s", systemd.UnitName, u.Program, u.Lost), "let the unit run this binary",
			remedy.Quote(f.executable)+strings.TrimPrefix(remedy.Fix, "pgha"))
	case f.dropIn != "" && (u.LoadState != "loaded" || u.Skipped || isReplaced || isForeignExit):
		d := cannotStart(fmt.Sprintf("%s fails before pgha runs, and the drop-in %s changes it", systemd.UnitName, f.dropIn),
			"correct the drop-in, or disable it", remedy.Fix)
		d.DropIn = f.dropIn
		return d
	case u.LoadState != "loaded":
		return cannotStart(fmt.Sprintf("systemd cannot load %s (%s)", systemd.UnitPath, u.LoadState), "install the unit again", remedy.Fix)
	}
	return nil
}

// hasOwnExit reports whether the recorded exit can be the last one.
func (f downFacts) hasOwnExit() bool {
	return f.exit.Cause != "" && f.unit.ExitStatus <= 1 && f.unit.Result != "protocol"
}

// decideExit describes a unit that systemd is restarting, or returns nil.
func decideExit(f downFacts) *DaemonFailure {
	u := f.unit
	if !u.IsStarted() || !u.HasExited() && (u.Restarts == 0 || !f.hasOwnExit()) {
		return nil
	}
	message := "it keeps exiting: "
	if u.Restarts < restartThreshold {
		message = "it has exited: "
	}
	switch {
	case f.hasOwnExit() && f.exit.Command != "":
		return repair(message+f.exit.Cause, "repair it", f.exit.Command)
	case f.hasOwnExit() && f.fullDisk != "":
		return repair(message+f.exit.Cause+"; the disk "+f.fullDisk+" is full",
			"enlarge the disk, or delete files that are not the database's; to find them: du -axh --max-depth=3 "+
				remedy.Quote(f.fullDisk)+" | sort -h | tail", "")
	case f.restriction != nil:
		cause, command := remedy.Split(f.restriction)
		return repair(message+cmp.Or(f.exit.Cause, "systemd reports "+u.Result), cause, command)
	case f.hasOwnExit():
		return repair(message+f.exit.Cause, "systemd keeps trying to start it; remove that cause, or read more: "+readJournal, "")
	}
	return repair(fmt.Sprintf("%ssystemd reports %s, status %d", message, u.Result, u.ExitStatus),
		"systemd keeps trying to start it; read why it fails: "+readJournal, "")
}

// decideStopped describes a daemon without a known fault.
func decideStopped(f downFacts) *DaemonFailure {
	d := &DaemonFailure{Action: api.StepStartHost, Advice: "start it", Command: startCommand}
	switch u := f.unit; {
	case f.foreground:
		d.Command = "pgha run"
	case f.unitErr != nil:
		d.Message = f.unitErr.Error()
	case u.ActiveState == "deactivating":
		return &DaemonFailure{Message: "its unit is stopping", Action: api.StepWait, Advice: "wait, then run pgha status again"}
	case u.IsStarted():
		return &DaemonFailure{Message: "its unit is starting", Action: api.StepWait, Advice: "if that lasts, read its log: " + readJournal}
	case u.Queued:
		return &DaemonFailure{Message: "its unit waits for other units", Action: api.StepWait, Advice: "see which: systemctl list-jobs"}
	case u.UnitFileState != "enabled":
		d.Message = fmt.Sprintf("%s is %s, so it does not start at boot", systemd.UnitName, u.UnitFileState)
		d.Advice, d.Command = "enable and start it", remedy.Fix
	case u.ActiveState == "failed":
		d.Message = fmt.Sprintf("its unit has failed (%s)", u.Result)
	default:
		d.Message = "its unit was stopped"
	}
	return d
}
