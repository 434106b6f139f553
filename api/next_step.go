package api

import (
	"slices"
	"strings"
)

// StepAction names the kind of a [NextStep].
type StepAction string

// The actions of a [NextStep]. All but StepRun and StepWait are manual.
const (
	StepRun  StepAction = "run"  // run Command on Node
	StepWait StepAction = "wait" // the cluster proceeds by itself
	// StepAskNode means that this node knows too little: run pgha status on Node.
	StepAskNode StepAction = "ask_node"
	// StepStartHost means: start the host of Node, and pgha on it.
	StepStartHost StepAction = "start_host"
	// StepMountDisk means: mount the data disk of Node.
	StepMountDisk StepAction = "mount_disk"
	// StepRepairHost means that Text names a fault of Node or its network, which pgha cannot repair.
	StepRepairHost StepAction = "repair_host"
	// StepReachRepository means: make the backup repository readable from Node.
	StepReachRepository StepAction = "reach_repository"
	// StepProvideHost needs a new or reset host. Command, on Node, prints the command for that host. Without a Node, Command itself
	// runs on that host.
	StepProvideHost StepAction = "provide_host"
	// StepChooseBackup means that every copy is damaged, and the operator decides what to restore.
	StepChooseBackup StepAction = "choose_backup"
	// StepProvideData means that pgha knows no copy of the data that a command can use.
	StepProvideData StepAction = "provide_data"
)

// NextStep is one way towards a healthy cluster.
type NextStep struct {
	Action  StepAction `json:"action"`
	Node    string     `json:"node,omitempty"`
	Command string     `json:"command,omitempty"`
	// StopFirst lists the nodes on which pgha must be stopped before Command runs.
	StopFirst []string `json:"stop_first,omitempty"`
	// IfLost lists the nodes that the step gives up. Only the operator knows whether they, or their disks, are lost for good.
	IfLost []string `json:"if_lost,omitempty"`
	// Loses describes the acknowledged commits that the step may lose. It is empty if there are none.
	Loses string `json:"loses,omitempty"`
	// Text says all of this in one line. Several steps may share it.
	Text string `json:"text"`
}

// NextSteps are alternatives, the one that loses least first. Take the first one that is possible, then read the status again.
type NextSteps []NextStep

// On returns the steps for one node.
func (s NextSteps) On(node string) NextSteps {
	return slices.DeleteFunc(slices.Clone(s), func(step NextStep) bool { return step.Node != node })
}

// Lines returns the texts. A shared one appears once.
func (s NextSteps) Lines() (lines []string) {
	for _, step := range s {
		lines = append(lines, step.Text)
	}
	return slices.Compact(lines)
}

// String returns the texts as one remedy.
func (s NextSteps) String() string { return strings.Join(s.Lines(), "; ") }

// LossCodes returns the codes for what a node that answers has lost. They are causes, and precede their consequences.
func LossCodes() []Code {
	return []Code{CodeDataMissing, CodeDataBroken, CodeDiskUnmounted, CodeEtcdDataLost, CodeDiskRolledBack}
}
