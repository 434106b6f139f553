package recovery

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

const (
	// readingTime is how long advice must stay the same before the operator acts on it.
	readingTime = 2 * time.Second
	// maxRepeats allows one token for each data node.
	maxRepeats = 2
)

// followAdvice takes steps until the cluster is healthy. It returns false if status rightly says that no copy is left.
func (tr *trial) followAdvice(t *testing.T) bool {
	taken := map[string]int{}
	for {
		step, isHealthy := tr.awaitAdvice(t)
		if isHealthy {
			return true
		}
		if step.Action == api.StepProvideData {
			if tr.hasCopy() {
				safety.NoRecovery.Fatalf(t, "a copy survives, but status says: %s", step.Text)
			}
			return false
		}
		name := describe(step)
		taken[name]++
		if taken[name] > maxRepeats {
			safety.NoRecovery.Fatalf(t, "the advice is a loop: %v", taken)
		}
		logf(t, "taking the step %s; loses: %q", name, step.Loses)
		tr.take(t, step)
	}
}

// describe leaves out the texts, which may contain changing times.
func describe(step api.NextStep) string {
	return fmt.Sprintf("%s %s %q (stop first: %v)", step.Action, step.Node, step.Command, step.StopFirst)
}

// awaitAdvice watches the status on a random member until there is something to do, or the cluster is healthy.
func (tr *trial) awaitAdvice(t *testing.T) (step api.NextStep, isHealthy bool) {
	order := tr.random.Perm(len(tr.hosts))
	var last string
	var since time.Time
	clustertest.Must(t, testbed.Until(limit(t), "a possible step or a healthy cluster", func() error {
		first := slices.IndexFunc(order, func(i int) bool { return tr.isRunning(tr.hosts[i].name) })
		if first < 0 {
			return errors.New("pgha runs on no host")
		}
		status, err := tr.ask(t, tr.hosts[order[first]].name)
		if err != nil {
			last = ""
			return err
		}
		step = tr.choose(status.Next)
		// A status may be healthy because it has not noticed the faults yet.
		isComplete := len(status.Next) == 0 && status.Survives && tr.allRun()
		isHealthy = isComplete && status.Health == api.Healthy
		said := fmt.Sprintf("%s says %s: %s; next: %+v", status.SeenBy, status.Health, status.Verdict, status.Next)
		if advice := fmt.Sprint(isComplete, isHealthy, describe(step)); advice != last {
			last, since = advice, time.Now()
			logf(t, "%s", said)
		}
		isSettled := time.Since(since) >= readingTime
		if isSettled && isComplete {
			tr.makeRepositoryReadable(t)
		}
		if isSettled && (isHealthy || !tr.isUnderWay(step)) {
			return nil
		}
		return errors.New(said)
	}))
	return step, isHealthy
}

// ask runs pgha status on a host, and on the hosts to which that refers.
func (tr *trial) ask(t *testing.T, name string) (api.Status, error) {
	var asked []string
	for !slices.Contains(asked, name) {
		asked = append(asked, name)
		var status api.Status
		out, exit := tr.Host(name).Command(limit(t), tr.Binary(), "status", "--json").Output() // the exit status tells the health
		if err := json.Unmarshal(out, &status); err != nil {
			return status, fmt.Errorf("pgha status on %s printed %q: %w", name, out, errors.Join(err, exit))
		}
		step := tr.choose(status.Next)
		if step.Action != api.StepAskNode {
			return status, nil
		}
		name = step.Node
	}
	return api.Status{}, fmt.Errorf("the nodes %v refer to each other", asked)
}

// choose returns the first alternative that is possible. Without one, the operator waits.
func (tr *trial) choose(steps api.NextSteps) api.NextStep {
	if i := slices.IndexFunc(steps, tr.isPossible); i >= 0 {
		return steps[i]
	}
	return api.NextStep{Action: api.StepWait}
}

func (tr *trial) isPossible(step api.NextStep) bool {
	h := tr.find(step.Node)
	switch step.Action {
	case api.StepRun, api.StepWait, api.StepProvideData:
		return true
	case api.StepChooseBackup:
		return tr.chooseBackup != nil
	case api.StepAskNode:
		return tr.isRunning(step.Node)
	case api.StepStartHost:
		return h != nil && !h.isLost && !h.isReset
	case api.StepMountDisk:
		return h != nil && h.fault == Unmounted
	case api.StepReachRepository:
		return tr.Backups.isOffSite()
	case api.StepProvideHost:
		return step.Node != "" || tr.KeyFile != ""
	default:
		return false
	}
}

// isUnderWay reports whether a possible step needs only time: the operator has done it, and pgha has yet to notice.
func (tr *trial) isUnderWay(step api.NextStep) bool {
	switch step.Action {
	case api.StepStartHost:
		return tr.isRunning(step.Node)
	case api.StepMountDisk:
		return !tr.find(step.Node).isUnmounted
	case api.StepReachRepository:
		return tr.canReadArchive()
	default:
		return step.Action == api.StepWait
	}
}

func (tr *trial) find(name string) *host {
	for _, h := range tr.hosts {
		if h.name == name {
			return h
		}
	}
	return nil
}

func (tr *trial) isRunning(name string) bool {
	daemon, exited := tr.Daemon(name)
	select {
	case <-exited:
		return false
	default:
		return daemon != nil
	}
}

func (tr *trial) allRun() bool {
	return !slices.ContainsFunc(tr.hosts, func(h *host) bool { return !tr.isRunning(h.name) })
}
