package settings

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"pgha/internal/model/cluster"
	"pgha/internal/node/programs"
)

// checkDirectPort refuses a new direct port that a data node cannot open.
func (m *Manager) checkDirectPort(ctx context.Context, p *plan) error {
	port := p.next.DirectPort
	if port == 0 || port == p.before.DirectPort {
		return nil
	}
	results := programs.CheckDirectPortTask.RunOnAll(ctx, m.Node, programs.DirectPortRequest{Port: port})
	for _, name := range slices.Sorted(maps.Keys(results)) {
		var refusal *cluster.Error
		if err := results[name].Err; errors.As(err, &refusal) {
			return refusal
		} else if err != nil {
			p.Warnings = append(p.Warnings, fmt.Sprintf("%s does not answer: port %d was not checked there", name, port))
		}
	}
	return nil
}
