package health

import "pgha/api"

// gateStatus merges the nodes' gate reports. The highest epoch wins; within an epoch, a report that has seen the owner's gate open wins.
func gateStatus(reports map[string]api.Report) *api.GateStatus {
	var s *api.GateStatus
	for _, r := range reports {
		if g := r.Gate; g != nil && g.Owner != "" && (s == nil || g.Epoch > s.Epoch || g.Epoch == s.Epoch && g.Last == g.Owner) {
			s = &api.GateStatus{Owner: g.Owner, Epoch: g.Epoch, State: g.State, Last: g.Last, Promise: g.Promise}
		}
	}
	if s == nil {
		return nil
	}
	s.Unknown = true
	for name, r := range reports {
		switch g := r.Gate; {
		case g == nil:
		case name == s.Owner:
			s.Unknown = false
			s.Open = g.AdmitsWriters()
			s.Remaining = g.Remaining
			s.Beat = g.Beat
			s.Dropped = g.Dropped
			s.State = g.State
			s.Promise = g.Promise
			s.Why = g.Why
			s.Contact = g.Contact
			s.Alone = g.Alone
		default:
			if s.Candidates == nil {
				s.Candidates = map[string]string{}
			}
			s.Candidates[name] = g.Waits
		}
	}
	return s
}
