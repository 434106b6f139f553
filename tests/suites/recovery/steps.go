package recovery

import (
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
)

// startsGeneration matches the commands that wait until the last write to an off-site repository is two minutes old.
var startsGeneration = regexp.MustCompile(`^pgha (recover quorum|snapshot restore|init)`)

// take carries out a possible step. A refusal fails the test.
func (tr *trial) take(t *testing.T, step api.NextStep) {
	tr.announced = tr.announced || step.Loses != ""
	for _, name := range step.StopFirst {
		if tr.isRunning(name) {
			clustertest.Must(t, tr.Signal(name, syscall.SIGTERM))
		}
	}
	if tr.Backups.isOffSite() && startsGeneration.MatchString(step.Command) {
		clustertest.BackdateRepository(t, tr.Repository)
	}
	h := tr.find(step.Node)
	switch {
	case step.Action == api.StepStartHost:
		clustertest.Must(t, tr.PowerOn(limit(t), h.name))
	case step.Action == api.StepMountDisk:
		tr.shell(t, h, mountDisk)
		h.isUnmounted = false
	case step.Action == api.StepChooseBackup:
		tr.chooseBackup(t, step)
	case step.Action == api.StepReachRepository:
		tr.reachRepository(t)
	case step.Action == api.StepProvideHost && step.Node == "":
		tr.restoreOnNewHost(t, step)
	case step.Action == api.StepProvideHost:
		tr.joinNewHost(t, step)
	default:
		tr.runCommand(t, step)
		if strings.HasPrefix(step.Command, "pgha reset") {
			clustertest.Must(t, tr.WaitExit(limit(t), h.name))
			h.isReset = true
		}
	}
}

func (tr *trial) reachRepository(t *testing.T) {
	tr.makeRepositoryReadable(t)
	tr.reached = true
}

// runCommand runs a step's command as it is printed, confirms it, and returns its output.
func (tr *trial) runCommand(t *testing.T, step api.NextStep) string {
	line, isPgha := strings.CutPrefix(step.Command, "pgha ")
	if !isPgha || tr.find(step.Node) == nil {
		t.Fatalf("the step has no command for a node: %+v", step)
	}
	tr.commands = append(tr.commands, time.Now())
	out, err := tr.Host(step.Node).Command(limit(t), "sh", "-c", `exec "$0" `+line+" --yes", tr.Binary()).CombinedOutput()
	if err != nil {
		t.Fatalf("the advised command %s on %s failed (%v):\n%s", step.Command, step.Node, err, out)
	}
	if step.Action == api.StepRun {
		logf(t, "%s", out)
	}
	return string(out)
}

var joinCommand = regexp.MustCompile(`pgha join (--witness )?(\S{20,})`)

// joinNewHost runs the join command that the step's command prints.
func (tr *trial) joinNewHost(t *testing.T, step api.NextStep) {
	out := tr.runCommand(t, step)
	match := joinCommand.FindStringSubmatch(out)
	if match == nil {
		t.Fatalf("%s prints no join command:\n%s", step.Command, out)
	}
	flags, token := strings.Fields(match[1]), match[2]
	name := witness
	if len(flags) == 0 {
		name = clustertest.OtherDataNode(step.Node)
	}
	tr.provideHost(t, tr.find(name))
	tr.commands = append(tr.commands, time.Now())
	tr.MustJoin(t, name, token, flags...)
}

// restoreOnNewHost runs pgha init on a host that can read the repository.
func (tr *trial) restoreOnNewHost(t *testing.T, step api.NextStep) {
	flags, isRestore := strings.CutPrefix(step.Command, "pgha init --restore-file FILE")
	free := slices.IndexFunc(tr.hosts, func(h *host) bool { return h.name != witness && !tr.isRunning(h.name) })
	if !isRestore || free < 0 {
		t.Fatalf("the step is no restore, or both data nodes still run: %+v", step)
	}
	h := tr.hosts[free]
	tr.provideHost(t, h)
	tr.reachRepository(t)
	tr.commands = append(tr.commands, time.Now())
	_, err := tr.Restore(limit(t), h.name, tr.KeyFile, strings.Fields(flags)...)
	clustertest.Must(t, err)
}

// provideHost replaces a host with an empty one that has its name and address. A host that was reset is used as it is.
func (tr *trial) provideHost(t *testing.T, h *host) {
	if !h.isReset {
		clustertest.Must(t, tr.PowerOff(h.name))
		clustertest.Must(t, tr.Host(h.name).PowerOn(limit(t)))
		tr.shell(t, h, eraseHost)
		h.isUnmounted = false
	}
	h.isLost, h.isReset = false, false
}
