package health

import (
	"fmt"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// untestedPatroni reports the nodes whose Patroni is newer than the tested versions. These are notes, because a degraded cluster would
// get no security updates.
func untestedPatroni(members []cluster.Member, reports map[string]api.Report) (out api.Conditions) {
	const remedy = "upgrade pgha, or install an earlier version of the package patroni"
	for _, m := range members {
		if version := reports[m.Name].UntestedPatroni; version != "" {
			message := fmt.Sprintf("%s has Patroni %s, with which its pgha was not tested", m.Name, api.Printable(version))
			out = append(out, api.CodePatroniUntested.New(message, remedy).On(m.Name))
		}
	}
	return out
}
