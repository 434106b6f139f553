package health

import (
	"cmp"
	"fmt"
	"slices"

	"pgha/api"
	"pgha/internal/node/advice"
)

// lossConditions reports what a member that answers has lost. A data directory that pgha is filling is no loss.
func lossConditions(o observation, f advice.Facts, m api.MemberStatus) (out api.Conditions) {
	add := func(code api.Code, message string) { out = append(out, code.New(message, remedyFor(f, m)).On(m.Name)) }
	switch m.OutOfService {
	case api.CodeEtcdDataLost:
		add(api.CodeEtcdDataLost, "etcd's data on "+m.Name+" is missing, damaged or not mounted (/var/lib/pgha/etcd)")
	case api.CodeDiskRolledBack:
		add(api.CodeDiskRolledBack, "the disk of "+m.Name+" was reverted to a snapshot")
	}
	isFilled := o.isNew || o.phases().RestoreUnfinished() || f.BlockingUpgrade != nil || f.Quorum == advice.QuorumUnknown ||
		(f.Primary != "" && !m.DataDir.Blocked)
	switch {
	case m.DataDir.State == api.DataDirUnmounted:
		add(api.CodeDiskUnmounted, fmt.Sprintf("the data disk of %s is not mounted", m.Name))
	case m.DataDir.State == api.DataDirBroken && !isFilled:
		add(api.CodeDataBroken, advice.DescribeBroken(m))
	case m.DataDir.State == api.DataDirMissing && !isFilled:
		add(api.CodeDataMissing, "the data of "+m.Name+" is missing")
	}
	return out
}

// remedyFor returns the steps for one member. During an outage, only those for the whole cluster are safe.
func remedyFor(f advice.Facts, m api.MemberStatus) string {
	if steps := advice.ForMember(f, m); len(steps) > 0 {
		return steps.String()
	}
	return advice.Decide(f).String()
}

// withReplacement adds the alternative to starting a silent member. With several, each is replaced in its turn.
func withReplacement(f advice.Facts, silent api.Conditions) api.Conditions {
	i := slices.IndexFunc(silent, func(c api.Condition) bool { return c.Subject != api.SubjectLockedOut })
	for _, m := range f.Members {
		if steps := advice.Replace(f, m); i >= 0 && m.Name == silent[i].Node && len(steps) > 0 {
			silent[i].Remedy += "; " + steps.String()
			for j := i; j < len(silent); j++ {
				silent[j].Text += "; " + steps.String()
			}
		}
	}
	return silent
}

// findSeenRepository returns the newest that this node or another one remembers of a member.
func findSeenRepository(name string, own map[string]api.Repository, reports map[string]api.Report) api.Repository {
	seen := own[name]
	for _, r := range reports {
		other := r.SeenRepositories[name]
		if cmp.Or(api.ComparePositions(other.Reach(), seen.Reach()), api.ComparePositions(other.OwnWAL, seen.OwnWAL)) > 0 {
			seen = other
		}
	}
	return seen
}
