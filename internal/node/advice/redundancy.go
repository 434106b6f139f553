package advice

import (
	"fmt"
	"slices"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/node/datasafety"
	"pgha/internal/pg/patroni"
)

// The commands that print the join command of a new member.
const (
	AddDataNode = "pgha token create"
	AddWitness  = "pgha token create --witness"
)

// restoreRedundancy returns the steps for the most urgent gap of a cluster that serves. Data nodes come before the witness, because
// in strict mode writes wait for them.
func restoreRedundancy(f Facts) api.NextSteps {
	if primary := f.member(f.Primary); primary.DataDir.State == api.DataDirBroken {
		return leaveBrokenPrimary(primary)
	}
	members := slices.Concat(f.membersWhere(isDataNode), f.membersWhere(func(m api.MemberStatus) bool { return !isDataNode(m) }))
	var pending api.NextSteps
	for _, m := range members {
		switch steps := ForMember(f, m); {
		case len(steps) == 0:
		case steps[0].Action != api.StepWait:
			return steps
		case pending == nil:
			pending = steps
		}
	}
	if steps := repairDamage(f); len(steps) > 0 {
		return steps
	}
	if pending != nil {
		return pending
	}
	return addMember(f)
}

// ForMember returns the steps that bring one member back into service while f.Primary serves. Without a primary there are none,
// because the member may have the last copy of the data.
func ForMember(f Facts, m api.MemberStatus) api.NextSteps {
	switch {
	case f.Primary == "":
		return nil
	case slices.Contains(f.LockedOut, m.Name):
		return removeObstacles(f)
	case m.PathFault != "":
		return api.NextSteps{RepairPath(f.Self, m)}
	case !m.Reachable:
		return append(StartHosts(m.Name), Replace(f, m)...)
	case m.Name == f.Primary:
		return nil
	case m.Ahead:
		text := fmt.Sprintf("keep %s running, and save the rows that %s lacks from it: pgha help kept-data", m.Name, f.Primary)
		return api.NextSteps{{Action: api.StepRepairHost, Node: f.Primary, Text: text}}
	case m.OutOfService != "":
		step := run(m.Name, config.RejoinCommand)
		step.Text = fmt.Sprintf("%s must join again. The first step moves its data aside, and names the next one. Run on %[1]s: %[2]s",
			m.Name, step.Command)
		return unlessLastIntactCopy(f, m, step)
	case m.EtcdDiffers:
		step := run(m.Name, "pgha reset")
		step.Text = m.Name + " must join again; first run on " + m.Name + ": " + step.Command
		return unlessLastIntactCopy(f, m, step)
	case m.DataDir.State == api.DataDirUnmounted:
		return api.NextSteps{mountDisk(m)}
	case m.EtcdAway != "":
		return repairEtcd(f, m)
	}
	return restartReplica(f, m)
}

func restartReplica(f Facts, m api.MemberStatus) api.NextSteps {
	reinit := run(f.commandNode(), "pgha reinit "+m.Name)
	needsCopy := m.DataDir.Blocked || m.Astray != "" && m.Astray != patroni.NoSlotForRewind
	switch {
	case !isDataNode(m), m.Postgres != "" && !needsCopy:
		return nil
	case f.Paused: // a paused Patroni starts and copies nothing
		return api.NextSteps{run(f.commandNode(), "pgha resume")}
	case needsCopy:
		if m.DataDir.State == api.DataDirBroken {
			reinit.Text = "let pgha keep that directory, and rebuild the replica: " + reinit.Command
		}
		return unlessLastIntactCopy(f, m, reinit)
	case m.Data.IsDamaged():
		return nil
	case failsToStart(m) && !isDataAtFault(m): // a copy would fail in the same way
		return api.NextSteps{repairPostgres(m)}
	case failsToStart(m):
		reinit.Text = "if that cannot be repaired: " + reinit.Command
		return append(api.NextSteps{repairPostgres(m)}, unlessLastIntactCopy(f, m, reinit)...)
	}
	return wait("wait until PostgreSQL runs on " + m.Name + ifItLasts(m.Name))
}

// Replace returns the step that gives up a silent member, if the cluster can do without it.
func Replace(f Facts, m api.MemberStatus) api.NextSteps {
	switch {
	case f.Primary == "" || f.Quorum != QuorumPresent || !f.member(f.Primary).Reachable:
		return nil
	case m.Waiting != "": // its join has not finished
		step := run(f.Primary, "pgha member remove "+m.Name)
		step.IfLost, step.Text = []string{m.Name}, "if the join of "+m.Name+" has failed: "+step.Command
		return api.NextSteps{step}
	}
	command := "pgha member replace " + m.Name
	return unlessLastIntactCopy(f, m, api.NextStep{Action: api.StepProvideHost, Node: f.Primary, Command: command, IfLost: []string{m.Name},
		Text: fmt.Sprintf("if %s is lost for good or was reset, provide a host, and run on %s: %s", m.Name, f.Primary, command)})
}

// unlessLastIntactCopy returns step, which replaces the data of m by the primary's, unless the primary's is damaged.
func unlessLastIntactCopy(f Facts, m api.MemberStatus, step api.NextStep) api.NextSteps {
	if primary := f.member(f.Primary); isDataNode(m) && primary.DataDir.State == api.DataDirBroken {
		return leaveBrokenPrimary(primary)
	}
	facts := datasafety.Facts{
		Occasion: datasafety.Reinit, Node: m.Name, Primary: f.Primary, PrimaryData: f.member(f.Primary).Data, Discard: true,
	}
	if isDataNode(m) && datasafety.Decide(facts).Action == datasafety.Stay {
		return repairDamage(f)
	}
	return api.NextSteps{step}
}

// leaveBrokenPrimary is for a primary that still serves from its memory and its open files.
func leaveBrokenPrimary(m api.MemberStatus) api.NextSteps {
	text := fmt.Sprintf("keep every node's data; if %s was only moved, move it back; otherwise run on %s: "+
		"systemctl stop pgha; systemctl start pgha, so that a replica takes over or pgha status names a restore", m.DataDir.Lacks, m.Name)
	return api.NextSteps{{Action: api.StepRepairHost, Node: m.Name, Text: text}}
}

func repairDamage(f Facts) api.NextSteps {
	isIntactReplica := func(m api.MemberStatus) bool {
		return m.Postgres == api.Replica && !m.NotStreaming && !m.Data.NeedsCopy()
	}
	switch primary := f.member(f.Primary).Data; {
	case !slices.ContainsFunc(f.Members, func(m api.MemberStatus) bool { return m.Data.IsDamaged() }):
		return nil
	case primary.Reported == "" && primary.NeedsCopy() && !slices.ContainsFunc(f.Members, isIntactReplica):
		return api.NextSteps{{Action: api.StepChooseBackup, Node: f.Primary,
			Text: "keep every node's data, because no intact replica can take over; " + api.RepairCommand + " names the last good backup"}}
	}
	return api.NextSteps{run(f.commandNode(), api.RepairCommand)}
}

func addMember(f Facts) api.NextSteps {
	local := f.membersWhere(func(m api.MemberStatus) bool { return !m.Remote })
	dataNodes := f.membersWhere(func(m api.MemberStatus) bool { return !m.Remote && isDataNode(m) })
	voters, _ := api.CountVoters(f.Members)
	step := api.NextStep{Action: api.StepProvideHost, Node: f.commandNode()}
	switch {
	case f.member(f.Primary).Site != f.Sites.Active: // the votes follow when the site move has finished
		return nil
	case len(dataNodes) == 1 && len(f.membersWhere(isDataNode)) > 1:
		step.Command, step.Text = AddDataNode, "add a second data node to the active site: "+AddDataNode
	case len(dataNodes) == 1:
		step.Command, step.Text = AddDataNode, "add a second data node: "+AddDataNode
	case len(local) < 3, voters == len(local) && voters%2 == 0:
		step.Command, step.Text = AddWitness, "add a witness: "+AddWitness
	default:
		return nil
	}
	return api.NextSteps{step}
}
