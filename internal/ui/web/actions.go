package web

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// plan says what an action would do, before anything is done.
type plan struct {
	api.Plan
	Action  string
	Nodes   []string // to choose from; the first is the best
	Ask     string   // what the choice means
	Reason  bool     // may be given
	Button  string
	Refused string // why it cannot be done here; the rest does not count
	Links   []link // where it can
	Seen    string // the primary that the plan was made for
	Command string // which does the same on a data node
}

// planOf describes an action on the cluster as it is. It is pure; ok is false for
// an action that there is not.
func planOf(action string, s api.Status) (p plan, ok bool) {
	var others []string
	resting := ""
	for _, m := range s.Members {
		if m.Maintenance != nil {
			resting = m.Name
		}
		if m.Role != cluster.RoleData {
			continue
		}
		if m.Name != s.Leader {
			others = append(others, m.Name)
		}
	}
	p = plan{Action: action, Seen: s.Leader}
	switch action {
	case "switchover":
		p.Plan = api.SwitchoverPlan(s.Leader, "The new primary")
		p.Title, p.Button, p.Nodes, p.Ask, p.Command = "Switch over", "Switch over", others, "New primary", "pgha switchover"
		if s.Leader == "" {
			p.Refused = "There is no primary to switch over from. A replica takes over by itself; if none does, see pgha failover."
		} else if len(others) == 0 {
			p.Refused = "There is no replica to switch over to."
		}
	case "maintenance-enter":
		p.Plan = api.MaintenancePlan("the node", "", false, false)
		p.Title, p.Button, p.Nodes, p.Ask, p.Reason = "Begin maintenance", "Begin maintenance", append(others, notEmpty(s.Leader)...), "Node", true
		p.Command = "pgha maintenance enter NODE"
		if s.Leader != "" {
			p.Steps = append([]string{fmt.Sprintf("If it is %s, the primary, it switches over first.", s.Leader)}, p.Steps...)
			p.Clients = "Nothing, unless the node is the primary: then sessions end, and clients connect again."
		}
		if resting != "" {
			p.Refused = resting + " is in maintenance already. End that first."
		}
	case "maintenance-leave":
		p.Plan = api.MaintenanceEndPlan(resting)
		p.Title, p.Button, p.Nodes, p.Ask = "End maintenance", "End maintenance", notEmpty(resting), "Node"
		p.Command = "pgha maintenance leave " + resting
		if resting == "" {
			p.Refused = "No node is in maintenance."
		}
	case "reload":
		p.Plan = api.ReloadPlan("")
		p.Button, p.Command = "Reload", "pgha reload"
	default:
		return plan{}, false
	}
	if s.Health == api.Degraded && p.Warning == "" && action == "switchover" {
		p.Warning = "The cluster is degraded: " + sentence(s.Verdict)
	}
	for _, m := range s.Members {
		if m.Name == s.SeenBy && m.Role == cluster.RoleWitness {
			p.Refused = fmt.Sprintf("%s is a witness and cannot do this. Open the page of a data node:", m.Name)
			p.Links = dataLinks(s)
		}
	}
	return p, true
}

func notEmpty(s string) []string {
	if s == "" {
		return nil
	}
	return []string{s}
}

func dataLinks(s api.Status) []link {
	var out []link
	for _, m := range s.Members {
		if m.Role == cluster.RoleData && m.API != "" {
			out = append(out, link{m.Name, "https://" + m.API})
		}
	}
	return out
}

// ask shows what an action would do.
func (s *Server) ask(w http.ResponseWriter, r *http.Request, v visitor) {
	s.askAgain(w, r, v, http.StatusOK, "")
}

func (s *Server) askAgain(w http.ResponseWriter, r *http.Request, v visitor, status int, because string) {
	l, err := s.watch.look(r.Context())
	if err != nil {
		s.unwell(w, r, v, err)
		return
	}
	p, ok := planOf(r.PathValue("action"), l.status)
	if !ok {
		s.fail(w, http.StatusNotFound, "There is no such action.")
		return
	}
	if because != "" {
		p.Warning = because
	}
	out := s.pageFor(v, l.status)
	out.Title, out.Body, out.Operator = p.Title, p, v.Operator
	s.show(w, status, "ask", out)
}

// do begins an action that was confirmed.
func (s *Server) do(w http.ResponseWriter, r *http.Request, v visitor) {
	l, err := s.watch.look(r.Context())
	if err != nil {
		s.unwell(w, r, v, err)
		return
	}
	p, ok := planOf(r.PathValue("action"), l.status)
	target := r.PostForm.Get("node")
	switch {
	case !v.Operator:
		s.askAgain(w, r, v, http.StatusForbidden, "")
		return
	case !ok || p.Refused != "":
		s.ask(w, r, v)
		return
	case p.Seen != r.PostForm.Get("seen"):
		s.askAgain(w, r, v, http.StatusConflict, "The primary has changed since you were asked. Nothing was done: look again.")
		return
	case len(p.Nodes) > 0 && !slices.Contains(p.Nodes, target):
		s.askAgain(w, r, v, http.StatusBadRequest, "Choose one of "+strings.Join(p.Nodes, ", ")+". Nothing was done.")
		return
	}
	kind, req := order(p.Action, target, r.PostForm.Get("reason"))
	id, err := s.runs.begin(r.Context(), kind, title(p, target), actor(v.Name, l.status.SeenBy), req)
	if err != nil {
		s.askAgain(w, r, v, http.StatusConflict, sentence(err.Error()))
		return
	}
	s.log.Info("operation asked for on the page", "kind", kind, "node", target, "actor", v.Name)
	http.Redirect(w, r, pagePrefix+"runs/"+id, http.StatusSeeOther)
}

// actor is who asks, as an operation of this node knows it, which adds its own name.
func actor(name, here string) string {
	user, at, ok := strings.Cut(name, "@")
	if !ok || at == here {
		return user
	}
	return user + " of " + at
}

func title(p plan, target string) string {
	switch p.Action {
	case "switchover":
		return "Switch over to " + target
	case "maintenance-enter":
		return "Maintenance of " + target
	case "maintenance-leave":
		return "End maintenance of " + target
	}
	return p.Title
}

// order is the operation behind an action, and its request.
func order(action, target, reason string) (kind string, req json.RawMessage) {
	var v any
	switch action {
	case "switchover":
		kind, v = string(api.OpSwitchover), api.SwitchoverRequest{Target: target}
	case "maintenance-enter":
		kind, v = string(api.OpMaintenance), api.MaintenanceRequest{Node: target, Reason: strings.TrimSpace(reason)}
	case "maintenance-leave":
		kind, v = string(api.OpMaintenance), api.MaintenanceRequest{Node: target, Leave: true}
	default:
		kind, v = string(api.OpReload), api.ReloadRequest{}
	}
	data, err := json.Marshal(v)
	if err != nil {
		return kind, nil // a string and a bool can be written
	}
	return kind, data
}
