package health

import (
	"fmt"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// strictBlocksWrites reports whether the primary's commits wait for lack of a running synchronous replica.
func (o observation) strictBlocksWrites() bool {
	for _, m := range o.members {
		if m.Sync && m.Name != o.leader && (!m.Reachable || m.Postgres == api.Replica) { // PostgreSQL outlives a stopped pgha
			return false
		}
	}
	return o.strict && o.leader != ""
}

// explainStrict adds the effects of strict mode to a verdict.
func explainStrict(o observation, v verdict) verdict {
	dataNodes := 0
	for _, m := range o.members {
		if m.Role == cluster.RoleData && !m.Remote {
			dataNodes++
		}
	}
	switch {
	case !o.strict, v.health != api.Healthy && v.health != api.Degraded:
	case o.strictBlocksWrites():
		v.health = api.Degraded
		c := api.CodeStrictWritesWait.New("writes wait, because strict mode is on and no replica is in sync",
			"writes continue when a replica is in sync; "+node.DisableStrictHint)
		v.text, v.todo, v.conditions = c.Message+"; "+v.text, append(v.todo, c.Remedy), append(v.conditions, c)
		v.durability = api.Promise{Mode: v.durability.Mode,
			Text: fmt.Sprintf("synchronous and strict: %s acknowledges no commit alone", o.leader)}
	case v.survives && dataNodes < 3:
		v.text += "; in strict mode, writes wait while a data node is down"
	}
	return v
}
