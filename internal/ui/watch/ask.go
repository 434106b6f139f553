package watch

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// question asks whether to begin an operation.
type question struct {
	kind    string // as api.Local.Operate knows it
	words   string // the command that does the same
	request any
	plan    api.Plan // what will happen, and to whom
	leader  string   // the primary when it was asked
}

// askSwitchover asks whether to hand the primary over to the chosen node, or, if
// that cannot take it, to the best replica. Where there is nothing to ask, notice
// says why. The daemon judges once more before it does anything.
func askSwitchover(s api.Status, chosen string) (q *question, notice string) {
	switch {
	case isWitness(s, s.SeenBy):
		return nil, onData(s)
	case s.Leader == "":
		return nil, "There is no primary that could switch over. If no replica takes over by itself: pgha failover"
	case s.Paused:
		return nil, "Automatic failover is paused, and nobody is promoted meanwhile: pgha resume"
	}
	fit := slices.DeleteFunc(slices.Clone(s.Members), func(m api.MemberStatus) bool {
		return m.Role != cluster.RoleData || m.Name == s.Leader || m.Unfit("it") != ""
	})
	if len(fit) == 0 {
		return nil, fmt.Sprintf("No replica can take over from %s now.", s.Leader)
	}
	to := slices.MinFunc(fit, func(a, b api.MemberStatus) int {
		return cmp.Or(-cmp.Compare(choice(a, chosen), choice(b, chosen)), cmp.Compare(a.LagBytes, b.LagBytes), cmp.Compare(a.Name, b.Name))
	}).Name
	return &question{
		kind: string(api.OpSwitchover), words: "switchover " + to, request: api.SwitchoverRequest{Target: to}, leader: s.Leader,
		plan: api.SwitchoverPlan(s.Leader, to),
	}, ""
}

// choice ranks a replica: the chosen one before one in sync before the others.
func choice(m api.MemberStatus, chosen string) int {
	switch {
	case m.Name == chosen:
		return 2
	case m.Sync:
		return 1
	}
	return 0
}

// askMaintenance asks whether to take the chosen node out of service, or to bring
// it back.
func askMaintenance(s api.Status, chosen string) (q *question, notice string) {
	if isWitness(s, s.SeenBy) {
		return nil, onData(s)
	}
	q = &question{kind: string(api.OpMaintenance), leader: s.Leader}
	for _, m := range s.Members {
		switch {
		case m.Name != chosen && m.Maintenance != nil:
			return nil, fmt.Sprintf("%s is in maintenance, and the cluster cannot do without two nodes: choose it and press m first.", m.Name)
		case m.Name != chosen:
		case m.Maintenance != nil:
			q.words, q.request = "maintenance leave "+chosen, api.MaintenanceRequest{Node: chosen, Leave: true}
			q.plan = api.MaintenanceEndPlan(chosen)
		default:
			q.words, q.request = "maintenance enter "+chosen, api.MaintenanceRequest{Node: chosen}
			to := ""
			if chosen == s.Leader {
				to = "the best replica"
			}
			q.plan = api.MaintenancePlan(chosen, to, false, m.Role == cluster.RoleWitness)
		}
	}
	if q.request == nil {
		return nil, "Choose a node with the arrows first."
	}
	return q, ""
}

// onData names where an operation can be asked for.
func onData(s api.Status) string {
	var data []string
	for _, m := range s.Members {
		if m.Role == cluster.RoleData {
			data = append(data, m.Name)
		}
	}
	return fmt.Sprintf("%s is a witness and cannot do this: run pgha watch on %s.", s.SeenBy, strings.Join(data, " or "))
}
