package advice

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"pgha/api"
)

func wait(text string) api.NextSteps { return api.NextSteps{{Action: api.StepWait, Text: text}} }

// ifItLasts ends a wait that shows no progress of its own.
func ifItLasts(node string) string {
	return "; if nothing changes within a minute, run on " + node + ": pgha doctor"
}

func run(node, command string) api.NextStep {
	return api.NextStep{Action: api.StepRun, Node: node, Command: command, Text: command}
}

func askNode(node string) api.NextStep {
	return api.NextStep{Action: api.StepAskNode, Node: node, Text: "ask another node: run pgha status on " + node}
}

// StartRemedy is the remedy for a member that does not answer. If its host is up, only that host knows the cause.
const StartRemedy = "start the host if it is down, otherwise run there: pgha status"

// StartHosts returns a step for each of the nodes. They share one line.
func StartHosts(nodes ...string) (steps api.NextSteps) {
	text := "bring back " + strings.Join(nodes, ", ") + " (its pgha does not answer): " + StartRemedy
	if len(nodes) > 1 {
		text = "bring back " + strings.Join(nodes, ", ") + " (their pgha does not answer): " + StartRemedy +
			"; if pgha runs there, the network or a firewall cuts this host off (pgha help unreachable-node)"
	}
	for _, node := range nodes {
		steps = append(steps, api.NextStep{Action: api.StepStartHost, Node: node, Text: text})
	}
	return steps
}

func mountDisk(m api.MemberStatus) api.NextStep {
	text := fmt.Sprintf("mount the disk at %s on %s; if it is lost for good, mount an empty one there", m.DataDir.Path, m.Name)
	return api.NextStep{Action: api.StepMountDisk, Node: m.Name, Text: text}
}

// DescribeBroken says what a broken data directory has lost.
func DescribeBroken(m api.MemberStatus) string {
	return fmt.Sprintf("the data directory of %s has lost %s, and cannot start", m.Name, m.DataDir.Lacks)
}

func repairDataDir(m api.MemberStatus) api.NextStep {
	text := fmt.Sprintf("keep %s running, and delete nothing in %s, which may have the newest commits; if %s was only moved, move it back",
		m.Name, m.DataDir.Path, m.DataDir.Lacks)
	return api.NextStep{Action: api.StepRepairHost, Node: m.Name, Text: text}
}

func repairPostgres(m api.MemberStatus) api.NextStep {
	return api.NextStep{Action: api.StepRepairHost, Node: m.Name, Text: m.DescribeStopped() + ": " + startFailure(m)}
}

// choice is a step that may lose commits, with the reason for which it loses the least.
type choice struct {
	api.NextStep
	reason string
}

// naming adds the copies that get further than the choice.
func (c choice) naming(newer string) choice {
	if newer != "" && c.Loses != "" {
		c.reason = strings.TrimSuffix(newer+"; "+c.reason, "; ")
	}
	return c
}

// giveUp words the choice, which applies only if the nodes in lost cannot be brought back. The command comes last, for copying.
func (c choice) giveUp(lost []string) api.NextStep {
	step := c.NextStep
	if step.Command == "" {
		step.Text = c.reason
		return step
	}
	var text strings.Builder
	if c.reason != "" {
		text.WriteString(c.reason + "; ")
	}
	if len(lost) > 0 && step.Loses != "" {
		step.IfLost = lost
		text.WriteString("only if " + describeLost(lost, step.Node) + ", ")
	}
	if step.Loses != "" {
		text.WriteString("give up " + step.Loses + ": ")
	}
	text.WriteString("run ")
	if len(step.StopFirst) > 0 {
		text.WriteString("systemctl stop pgha on " + api.AndList(step.StopFirst) + ", then ")
	}
	step.Text = text.String() + "on " + cmp.Or(step.Node, "a new host") + ": " + step.Command
	return step
}

func describeLost(nodes []string, target string) string {
	switch {
	case slices.Contains(nodes, target):
		return "the data of " + api.AndList(nodes) + " is lost for good"
	case len(nodes) == 1:
		return nodes[0] + " is lost for good or stays stopped"
	}
	return api.AndList(nodes) + " are lost for good or stay stopped"
}
