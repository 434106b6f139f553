package member

import (
	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Feature declares joins, removals and join tokens.
func (m *Manager) Feature() ops.Feature {
	const peerNeeds = ops.Lock | ops.DataNode | ops.Snapshot | ops.ReplicaOutage
	return ops.Feature{
		Operations: []ops.Spec{
			ops.Implement(api.OpLeave, ops.Lock|ops.ReplicaOutage, m.planLeave, m.runLeave),
			ops.Implement(api.OpMemberRemove, peerNeeds, m.planRemove, m.remove),
			ops.Implement(api.OpMemberReplace, peerNeeds, m.planReplace, m.createReplaceToken),
		},
		DataJobs: []schedule.Job{{Name: "purge tokens", Every: tokenPurgeInterval, WaitFirst: true, Run: m.purgeTokens}},
		Endpoints: []node.Endpoint{
			node.Anyone.Allow("POST "+cluster.PathJoin, m.serveJoin),
			node.Anyone.Allow("GET "+cluster.PathHello, m.serveJoin),
			node.Nodes.Allow("POST "+cluster.PathRenew, m.serveRenewal),
			node.Nodes.Allow("POST "+PathLeave, m.serveLeave),
			node.Members.Allow("GET "+pathReferences, m.serveReferences),
			node.DataMembers.Allow("POST "+pathRetire, m.serveRetire),
			node.Operator.Allow("GET /v1/tokens", m.serveTokens),
			node.Operator.Allow("POST /v1/tokens", api.Answers(m.createToken)),
			node.Operator.Allow("DELETE /v1/tokens/{id}", m.serveRevoke),
			node.Operator.Allow("GET /v1/members", m.serveList),
		},
	}
}
