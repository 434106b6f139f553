package node

import (
	"maps"
	"slices"

	"pgha/api"
)

// SetFindings replaces this node's findings with a code of [api.ClassApplication]. nil clears them. Unlike a [Node.Problem], a
// finding is invisible to the trial of an upgrade.
func (n *Node) SetFindings(code api.Code, findings api.Conditions) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.findings[code] = slices.Clone(findings)
}

// Findings returns this node's findings, sorted by code.
func (n *Node) Findings() (out api.Conditions) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, code := range slices.Sorted(maps.Keys(n.findings)) {
		out = append(out, n.findings[code]...)
	}
	return out
}
