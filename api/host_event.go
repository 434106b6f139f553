package api

import (
	"cmp"
	"fmt"
	"time"
)

// HostEvent is a cloud's notice that it will interrupt a node's host, with the node's response.
type HostEvent struct {
	ID   string `json:"id"`
	Type string `json:"type"` // Freeze, Reboot, Redeploy, Preempt or Terminate
	// NotBefore is the earliest start. For an event that started sooner, it is the time when the node saw the start.
	NotBefore time.Time `json:"not_before"`
	Seconds   int       `json:"duration_seconds"` // 0 for no interruption, -1 if unknown
	Started   bool      `json:"started,omitempty"`
	ByUser    bool      `json:"by_user,omitempty"`
	Shared    bool      `json:"shared,omitempty"`   // also names another VM
	OtherVM   bool      `json:"other_vm,omitempty"` // does not name this node's VM
	OutOfPool bool      `json:"out_of_pool,omitempty"`
	Prepared  bool      `json:"prepared,omitempty"` // the primary, the etcd leader and idle sessions have left the host
	Response  string    `json:"response,omitempty"`
}

// Describe returns one line about the event that node has received.
func (e HostEvent) Describe(node string) string {
	verbs := map[string]string{"Freeze": "pauses", "Reboot": "reboots", "Redeploy": "redeploys", "Preempt": "evicts", "Terminate": "deletes"}
	if e.OtherVM {
		node = "another VM in the group of " + node
	}
	text := "Azure " + cmp.Or(verbs[e.Type], "interrupts") + " " + node
	if e.Seconds > 0 {
		text += fmt.Sprintf(" for about %d s", e.Seconds)
	}
	when := ", not before "
	if e.Started {
		when = ", started "
	}
	return text + when + e.NotBefore.UTC().Format(time.DateTime) + " UTC" + Because(e.Response)
}

// HostEventLines describes the most urgent host event of each member.
func (s Status) HostEventLines() (lines []string) {
	for _, m := range s.Members {
		if m.HostEvent != nil {
			lines = append(lines, m.HostEvent.Describe(m.Name))
		}
	}
	return lines
}

// HostEventSource describes a node's access to its cloud's notices.
type HostEventSource struct {
	OnAzure bool   `json:"on_azure,omitempty"`
	Error   string `json:"error,omitempty"` // set after a lasting failure
}
