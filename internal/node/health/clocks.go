package health

import (
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/model/clocks"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
)

// dateFaults are the wrong clocks and the invalid node certificates, with their effect on TLS.
type dateFaults struct {
	causes    api.Conditions
	lockedOut []string // see [node.Node.LockedOut]
	noTLS     []string // members whose clocks reject a certificate of the cluster; their open connections still work
	// dominant means that no other advice about an outage is reliable until the causes are fixed.
	dominant bool
}

func observeDates(n *node.Node, members []cluster.Member, reports map[string]api.Report) dateFaults {
	certificates := n.LockedOut()
	for name := range reports {
		delete(certificates, name)
	}
	if len(certificates) > 0 {
		certificates[n.Config.Name] = n.Certs.Validity()
	}
	return decideDates(n.Config.Name, members, n.Clocks(), certificates, reports)
}

// decideDates tells a wrong clock from a certificate that is really invalid. certificates has those of self and the locked-out members.
func decideDates(
	self string, members []cluster.Member, survey clocks.Survey, certificates map[string]pki.Validity, reports map[string]api.Report,
) dateFaults {
	f := dateFaults{causes: node.ClockConditions(survey)}
	clockFault, credible := len(f.causes) > 0, survey.Credible(self)
	for _, m := range members {
		validity, known := certificates[m.Name]
		if known && m.Name != self {
			f.lockedOut = append(f.lockedOut, m.Name)
		}
		if known && !slices.ContainsFunc(credible, func(t time.Time) bool { return !validity.Excludes(t) }) {
			f.causes = append(f.causes, api.InvalidNodeCertificate(m.Name, m.Role.Own(), validity, credible[0]))
		}
		if survey.Decide(m.Name).Suspect() && rejectsCertificate(survey.Times[m.Name], reports) {
			f.noTLS = append(f.noTLS, m.Name)
		}
	}
	if len(f.causes) == 0 {
		return dateFaults{}
	}
	f.dominant = len(f.lockedOut) > 0 && (clockFault || len(f.causes.On(self)) > 0)
	return f
}

func rejectsCertificate(clock time.Time, reports map[string]api.Report) bool {
	for _, r := range reports {
		for _, c := range r.Certs {
			if (pki.Validity{NotBefore: c.NotBefore, NotAfter: c.NotAfter}).Excludes(clock) && c.Role != pki.RoleServer {
				return true
			}
		}
	}
	return false
}

// unreachable returns the conditions of the members that do not answer. A locked-out member shares the line and remedy of its cause.
func (f dateFaults) unreachable(members []api.MemberStatus) (out api.Conditions) {
	for _, name := range f.lockedOut {
		cause := append(f.causes.On(name), f.causes...)[0]
		c := api.CodeMemberUnreachable.New(name+" runs, but TLS fails because "+cause.Message, cause.Remedy)
		out = append(out, c.On(name).About(api.SubjectLockedOut).ShownAs(cause.String()))
	}
	down := slices.DeleteFunc(slices.Clone(members), func(m api.MemberStatus) bool { return slices.Contains(f.lockedOut, m.Name) })
	return append(out, unreachableMembers(down)...)
}

// gaps returns a condition for each member of the active site that could not make the connections that a failover needs.
func (f dateFaults) gaps(members []api.MemberStatus) (out api.Conditions) {
	for _, m := range members {
		if m.Reachable && !m.Remote && slices.Contains(f.noTLS, m.Name) {
			message := "no node must fail now: by its clock, " + m.Name + " rejects the cluster's certificates"
			out = append(out, api.CodeNodeLossUncovered.New(message, "pgha doctor").On(m.Name).ShownAs(message))
		}
	}
	return out
}

// explainDates puts the causes first.
func explainDates(o observation, v verdict) verdict {
	f := o.dates
	if len(f.causes) == 0 {
		return v
	}
	if f.dominant && v.outage != "" {
		v.text = "this node has no TLS connection to " + api.AndList(f.lockedOut) + ", where pgha runs: clients may be unable to write through it"
	}
	lines := f.causes.Lines()
	v.todo = slices.Concat(lines, slices.DeleteFunc(slices.Clone(v.todo), func(line string) bool { return slices.Contains(lines, line) }))
	if !v.survives {
		v.text = f.causes[0].Message + "; " + v.text
	}
	return v
}
