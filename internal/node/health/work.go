package health

import "pgha/api"

// longWork reports checkpoints, recoveries, shutdowns and copies that take a while. They are notes: their effects have own conditions.
func longWork(members []api.MemberStatus) (out api.Conditions) {
	for _, m := range members {
		message := m.DescribeWork()
		if message == "" {
			continue
		}
		remedy := "wait"
		if !m.IsWorking(m.Work.Kind) {
			remedy = "check its disk, and pgha logs postgres there"
		}
		out = append(out, api.CodePostgresBusy.New(message, remedy).On(m.Name))
	}
	return out
}
