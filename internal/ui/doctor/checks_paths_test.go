package doctor

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/base/netpath"
)

func printReport(o *Observation) string {
	var out strings.Builder
	Print(&out, Evaluate(o), false)
	return out.String()
}

// breakPath makes the probes of the services fail. The local node gets no facts from a member whose API it cannot reach.
func (o *Observation) breakPath(from, to string, state netpath.State, services ...string) {
	f := o.Nodes[from]
	f.Paths = map[string]netpath.State{to: state}
	for i, r := range f.Reached {
		if r.Member == to && slices.Contains(services, r.What) {
			f.Reached[i].Error = "no answer"
		}
	}
	if from == o.LocalNode && slices.Contains(services, serviceAPI) {
		delete(o.Nodes, to)
		o.NodeErrors[to] = "no answer"
		i := slices.IndexFunc(o.Status.Members, func(m api.MemberStatus) bool { return m.Name == to })
		o.Status.Members[i].Reachable = false
	}
}

func TestFaultsOfPathsAreToldApart(t *testing.T) {
	diagnoses := regexp.MustCompile(`let TCP [0-9, ]+ through|MTU|source address|way back|accepts connections|on n2: pgha status|pgha upgrade`)
	all := []string{serviceAPI, serviceEtcd, servicePatroni, servicePostgres}
	for name, tc := range map[string]struct {
		change func(*Observation)
		want   string
	}{
		"PostgreSQL's port": {func(o *Observation) { o.breakPath("n2", "n1", netpath.Open, servicePostgres) }, "let TCP 5442 through"},
		"the API's port, for all": {func(o *Observation) {
			o.breakPath("w", "n2", netpath.Silent, serviceAPI)
			o.breakPath("n1", "n2", netpath.Silent, serviceAPI)
		}, "let TCP 8432 through"},
		"one link": {func(o *Observation) { o.breakPath("n1", "w", netpath.Silent, all...) }, "let TCP 8432, 2380 through"},
		"a blocked port, and a stranger at another": {func(o *Observation) {
			o.breakPath("n2", "n1", netpath.Open, servicePostgres)
			o.Nodes["n1"].Dropping = []string{servicePatroni}
		}, "let TCP 5442 through"},
		"black hole for all": {func(o *Observation) {
			o.breakPath("w", "n2", netpath.DropsLarge, all...)
			o.breakPath("n1", "n2", netpath.DropsLarge, all...)
		}, "MTU"},
		"black hole for jumbo frames": {func(o *Observation) {
			o.breakPath("n1", "n2", netpath.DropsLarge)
			delete(o.Nodes, "n2")
			o.NodeErrors["n2"] = "no answer"
		}, "MTU"},
		"black hole in one direction": {func(o *Observation) {
			o.breakPath("w", "n2", netpath.DropsLarge, all...)
			o.breakPath("n2", "w", netpath.Open, all...)
		}, "MTU"},
		"black hole towards this node": {func(o *Observation) { o.breakPath("n1", "n2", netpath.Open, all...) }, "way back"},
		"NAT": {func(o *Observation) {
			o.breakPath("n2", "n1", netpath.Silent, all...)
			o.Nodes["n1"].Dropping = []string{serviceEtcd}
		}, "source address"},
		"a route with another source": {func(o *Observation) {
			o.breakPath("n1", "n2", netpath.Silent, all...)
			o.Nodes["n1"].Pgha.Report.Conditions = api.Conditions{api.CodeSourceAddress.New("cause", "remedy")}
		}, "source address"},
		"hung daemon": {func(o *Observation) {
			o.makeUnreachable("n2", true)
			o.breakPath("n1", "n2", netpath.Open)
		}, "accepts connections"},
		"stopped daemon": {func(o *Observation) { o.makeUnreachable("n2", true) }, "on n2: pgha status"},
	} {
		o := healthyCluster()
		tc.change(o)
		out := printReport(o)
		if got := slices.Compact(diagnoses.FindAllString(out, -1)); !slices.Equal(got, []string{tc.want}) {
			t.Errorf("%s: got %q, want only %q:\n%s", name, got, tc.want, out)
		}
	}
}
