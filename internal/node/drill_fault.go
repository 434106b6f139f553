package node

import "time"

// ExpectDrillFault records that a drill disturbs this node for the next d.
func (n *Node) ExpectDrillFault(d time.Duration) { n.drillFaultEnd.Store(new(time.Now().Add(d))) }

// HasDrillFault reports whether a drill disturbs this node now, so that its symptoms are no reason for an alarm.
func (n *Node) HasDrillFault() bool {
	end := n.drillFaultEnd.Load()
	return end != nil && time.Now().Before(*end)
}
