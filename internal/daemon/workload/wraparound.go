package workload

import (
	"context"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/node"
)

// ExplainWraparound returns a function that adds the cause to the wraparound condition of a database, and the remedy for that cause.
// The function leaves the condition as it is if it finds none within two seconds.
func ExplainWraparound(n *node.Node) func(ctx context.Context, database string, c api.Condition) api.Condition {
	return func(ctx context.Context, database string, c api.Condition) api.Condition {
		return localServer(n).explainWraparound(ctx, database, c)
	}
}

func (s server) explainWraparound(ctx context.Context, database string, c api.Condition) api.Condition {
	ctx, cancel := context.WithTimeout(ctx, s.local.Timeout)
	defer cancel()
	// A database is a little older than its holder, because vacuum leaves the youngest rows unfrozen.
	const suspectAge = api.WraparoundWarning / 2
	holders, err := s.holders(ctx)
	if err == nil && (len(holders) == 0 || holders[0].Age <= suspectAge) {
		holders, err = s.oldTables(ctx, database, suspectAge)
	}
	if err != nil || len(holders) == 0 {
		return c
	}
	h := holders[0]
	if h.Kind == "" {
		c.Message += "; its oldest table is " + api.Printable(h.Name)
		c.Remedy = freezeCommand(database)
		return c
	}
	c.Message += "; " + h.describe() + " holds back vacuum"
	c.Remedy = s.holderRemedy(ctx, h) + " && " + freezeCommand(database)
	if c.BlocksWrites && h.Kind == kindTemporary {
		c.Message += ", and dropping it needs a short outage"
		c.Remedy, c.Command = remedy.Fix, remedy.Fix
	}
	return c
}
