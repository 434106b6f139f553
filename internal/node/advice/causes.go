package advice

import (
	"slices"

	"pgha/api"
)

// Decide returns the alternatives for the next step. There are none if a primary serves and no member or copy is missing. The known
// causes come first, and replace the steps that they refute.
func Decide(f Facts) api.NextSteps {
	steps := decideFromState(f)
	waits := slices.ContainsFunc(steps, isWait)
	var first api.NextSteps
	for _, c := range Causes(f) {
		isRepairable := c.Command != "" && (f.Primary != "" || explainsOutage(f, c))
		if isRepairable || waits && explainsOutage(f, c) || c.Code == api.CodeAddressLost {
			first = append(first, api.NextStep{Action: api.StepRepairHost, Node: c.Node, Command: c.Command, Text: c.String()})
		}
	}
	if len(first) == 0 {
		return steps
	}
	isBlocked := slices.ContainsFunc(f.Reported.On(f.Self), BlocksMembers)
	isCutOff := isBlocked || f.Reported.On(f.Self).Has(api.CodeAddressLost)
	for _, step := range steps {
		switch {
		case isWait(step):
		case slices.ContainsFunc(first, func(cause api.NextStep) bool { return cause.Text == step.Text }):
		case isCutOff && step.Action == api.StepStartHost:
			first = append(first, askNode(step.Node))
		case isBlocked && (len(step.IfLost) > 0 || step.Loses != ""): // the silent members may be serving
		case step.Loses != "" && needsOnlyRepair(f, f.member(step.Node)):
		default:
			first = append(first, step)
		}
	}
	return first
}

// Causes returns the reported conditions that may explain a failure: this node's before those of the others, and those with a
// command before those without. A program that keeps exiting counts only if nothing else on its node explains that.
func Causes(f Facts) (causes api.Conditions) {
	for _, c := range f.Reported {
		if c.Command != "" || c.Code == api.CodeAddressLost {
			causes = append(causes, c)
		}
	}
	for _, m := range f.membersWhere(func(m api.MemberStatus) bool { return failsToStart(m) && m.StartCommand != "" }) {
		c := api.CodePostgresStopped.New(m.DescribeStopped(), m.StartFailure).On(m.Name)
		c.Command = m.StartCommand
		causes = append(causes, c)
	}
	// The remedies of Patroni and PostgreSQL come from their messages, which may blame an intact file that needs the damaged one.
	causes = slices.DeleteFunc(causes, func(c api.Condition) bool {
		return (c.Code == api.CodePatroniUnfit || c.Code == api.CodePostgresStopped) &&
			slices.ContainsFunc(f.Reported.On(c.Node).With(api.CodeProcessStart, api.CodeStartBlocked), hasCommand)
	})
	for _, code := range []api.Code{api.CodeDiskFailed, api.CodeDiskFull, api.CodePortTaken, api.CodePatroniUnfit, api.CodeProcessFailing} {
		for _, c := range f.Reported.With(code) {
			if len(causes.On(c.Node)) == 0 {
				causes = append(causes, c)
			}
		}
	}
	rank := func(c api.Condition) int {
		switch {
		case c.Code == api.CodeAddressLost: // no other remedy works without the address
			return 0
		case c.Command == "":
			return 3
		case c.Node == f.Self:
			return 1
		}
		return 2
	}
	slices.SortStableFunc(causes, func(a, b api.Condition) int { return rank(a) - rank(b) })
	return causes
}

// BlocksMembers reports whether c is a firewall, an interface or a route that keeps the other members from the daemon of its node.
func BlocksMembers(c api.Condition) bool {
	return (c.Code == api.CodeOtherFirewall || c.Code == api.CodeSourceAddress) && c.Involves(InvolvesMembers)
}

// InvolvesMembers marks the condition of [BlocksMembers].
const InvolvesMembers = "members"

// explainsOutage reports whether c cuts its node off, or concerns one whose PostgreSQL or etcd does not run.
func explainsOutage(f Facts, c api.Condition) bool {
	m := f.member(c.Node)
	return BlocksMembers(c) || c.Code == api.CodeAddressLost || isDataNode(m) && m.Postgres == "" || m.EtcdAway == api.EtcdStopped
}

func hasCommand(c api.Condition) bool { return c.Command != "" }

func isWait(step api.NextStep) bool { return step.Action == api.StepWait }
