package advice

import (
	"fmt"

	"pgha/api"
)

const followAdvice = "wait, or watch it with pgha operation follow"

// FinishRestore returns the steps that end an in-place restore.
func FinishRestore(r api.Restoring, members []api.MemberStatus) api.NextSteps {
	f := Facts{Members: members}
	switch m := f.member(r.Node); {
	case m.Name == "":
		step := run(f.commandNode(), "pgha restore undo")
		step.Text = r.Node + " is no longer a member, and the other nodes have the data from before the restore: " + step.Command
		return api.NextSteps{step}
	case !m.Reachable:
		step := run(f.commandNode(), RemoveCommand(members, r.Node))
		step.IfLost = []string{r.Node}
		step.Text = fmt.Sprintf("then resume with %s; if %s is lost for good: %s, then pgha restore undo", r.GoOn, r.Node, step.Command)
		return append(StartHosts(r.Node), step)
	case r.Stopped:
		step := run(r.Node, r.GoOn)
		step.Text = "pgha operation shows the cause, and whether pgha resumes it; to resume it now: " + r.GoOn
		return api.NextSteps{step}
	}
	return wait(followAdvice)
}

// finishUpgrade needs no command, because pgha finishes or rolls back a major upgrade once its node answers.
func finishUpgrade(f Facts) api.NextSteps {
	if !f.member(f.BlockingUpgrade.Node).Reachable {
		return StartHosts(f.BlockingUpgrade.Node)
	}
	return wait(followAdvice)
}

// RemoveCommand returns the command that removes a permanently lost member.
func RemoveCommand(members []api.MemberStatus, name string) string {
	command := "pgha member remove " + name
	voters, _ := api.CountVoters(members)
	voter, learners := false, 0
	for _, m := range members {
		switch {
		case m.Name == name:
			voter = m.Voter()
		case m.Etcd == api.EtcdLearner && m.Reachable && !m.Remote:
			learners++
		}
	}
	if voter && LeavesEvenVoters(voters, learners) {
		command += " --allow-even"
	}
	return command
}

// LeavesEvenVoters reports whether removing a voter leaves an even number, half of which is not a quorum. A reachable learner
// fills the vacancy within seconds.
func LeavesEvenVoters(voters, learners int) bool {
	return learners == 0 && voters > 1 && voters%2 != 0
}
