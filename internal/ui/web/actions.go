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

// actionPlan is the content of an action's confirmation page.
type actionPlan struct {
	api.Plan
	Action  string
	Nodes   []string // candidates, best first
	Others  []string // candidates that have a plan of their own
	Ask     string   // label of the node selector
	Reason  bool     // offer a field for a reason
	Button  string
	Refused string // why the action is unavailable here; overrides the rest
	Links   []link // nodes where it is available
	Seen    string // the primary at planning time
	Command string // equivalent CLI command on a data node
}

// planAction describes an action on the current cluster. It is pure; ok is false for an unknown action.
func planAction(action string, s api.Status) (p actionPlan, ok bool) {
	var replicas, targets []string
	inMaintenance := ""
	for _, m := range s.Members {
		if m.Maintenance != nil {
			inMaintenance = m.Name
		}
		if m.Role != cluster.RoleData {
			continue
		}
		if m.Name != s.Leader {
			replicas = append(replicas, m.Name)
			if !m.Remote {
				targets = append(targets, m.Name)
			}
		}
	}
	p = actionPlan{Action: action, Seen: s.Leader}
	switch action {
	case "switchover":
		p.Plan = s.SwitchoverPlan("The new primary")
		p.Title, p.Button, p.Command = "Switch over", "Switch over", "pgha switchover"
		p.Ask, p.Nodes = "New primary", targets
		if s.Leader == "" {
			p.Refused = "There is no primary to switch over from. A replica is promoted automatically; if that fails, " +
				"see pgha failover."
		} else if len(targets) == 0 {
			p.Refused = "There is no replica to switch over to."
		}
	case "maintenance-enter":
		p.Plan = api.MaintenancePlan("the node", "", false, false)
		p.Title, p.Button, p.Command = "Start maintenance", "Start maintenance", "pgha maintenance enter NODE"
		p.Ask, p.Nodes = "Node", append(replicas, sliceIfSet(s.Leader)...)
		p.Reason = true
		if s.Leader != "" {
			p.Steps = append([]string{fmt.Sprintf("If you choose %s, the primary, a switchover runs first.", s.Leader)}, p.Steps...)
			p.Clients = "Clients are not affected, unless the node is the primary: then their sessions are closed, and they reconnect."
		}
		if inMaintenance != "" {
			p.Refused = inMaintenance + " is in maintenance already. End its maintenance first."
		}
	case "maintenance-leave":
		p.Plan = api.MaintenanceEndPlan(inMaintenance)
		p.Title, p.Button, p.Command = "End maintenance", "End maintenance", "pgha maintenance leave "+inMaintenance
		p.Ask, p.Nodes = "Node", sliceIfSet(inMaintenance)
		if inMaintenance == "" {
			p.Refused = "No node is in maintenance."
		}
	case "reload":
		p.Plan = api.ReloadPlan("")
		p.Button, p.Command = "Reload config", "pgha reload"
	default:
		return actionPlan{}, false
	}
	if s.Health == api.Degraded && p.Warning == "" && action == "switchover" {
		p.Warning = "The cluster is degraded: " + formatSentence(s.Verdict)
	}
	for _, m := range s.Members {
		if m.Name == s.SeenBy && m.Role == cluster.RoleWitness {
			p.Refused = fmt.Sprintf("%s is a witness and cannot run this operation. Open the page of a data node:", m.Name)
			p.Links = dataNodeLinks(s)
		}
	}
	return p, true
}

func sliceIfSet(s string) []string {
	if s == "" {
		return nil
	}
	return []string{s}
}

func dataNodeLinks(s api.Status) []link {
	var out []link
	for _, m := range s.Members {
		if m.Role == cluster.RoleData && m.API != "" {
			out = append(out, link{m.Name, "https://" + m.API})
		}
	}
	return out
}

// handleConfirm serves an action's confirmation page.
func (s *Server) handleConfirm(w http.ResponseWriter, r *http.Request, v visitor) {
	s.renderConfirm(w, r, v, http.StatusOK, "")
}

func (s *Server) renderConfirm(w http.ResponseWriter, r *http.Request, v visitor, status int, warning string) {
	snap, err := s.cache.get(r.Context())
	if err != nil {
		s.renderUnavailable(w, r, v, err)
		return
	}
	p, ok := planAction(r.PathValue("action"), snap.status)
	if !ok {
		s.renderError(w, http.StatusNotFound, "There is no such action.")
		return
	}
	if p.Action == "switchover" && p.Refused == "" && v.Operator { // the plan names sessions
		target := chooseTarget(snap.status, p.Nodes, r.FormValue("node"))
		p = s.previewSwitchover(r.Context(), p, target, actorName(v.Name, snap.status.SeenBy))
	}
	p.Warning = strings.TrimSpace(warning + " " + p.Warning)
	out := s.newPage(v, snap.status)
	out.Title, out.Body, out.Operator = p.Title, p, v.Operator
	s.render(w, status, "ask", out)
}

// handleAction starts a confirmed action.
func (s *Server) handleAction(w http.ResponseWriter, r *http.Request, v visitor) {
	snap, err := s.cache.get(r.Context())
	if err != nil {
		s.renderUnavailable(w, r, v, err)
		return
	}
	p, ok := planAction(r.PathValue("action"), snap.status)
	target := r.PostForm.Get("node")
	switch {
	case !v.Operator:
		s.renderConfirm(w, r, v, http.StatusForbidden, "")
		return
	case !ok || p.Refused != "":
		s.handleConfirm(w, r, v)
		return
	case p.Seen != r.PostForm.Get("seen"):
		s.renderConfirm(w, r, v, http.StatusConflict, "The primary has changed since you opened this page. Nothing was done: "+
			"review the plan again.")
		return
	case len(p.Nodes) > 0 && !slices.Contains(p.Nodes, target):
		s.renderConfirm(w, r, v, http.StatusBadRequest, "Choose one of "+strings.Join(p.Nodes, ", ")+". Nothing was done.")
		return
	}
	kind, req := buildRequest(p.Action, target, r.PostForm.Get("reason"))
	id, err := s.runs.start(r.Context(), kind, actionTitle(p, target), actorName(v.Name, snap.status.SeenBy), req)
	if err != nil {
		s.renderConfirm(w, r, v, http.StatusConflict, formatSentence(err.Error()))
		return
	}
	s.log.Info("operation requested from the web page", "kind", kind, "node", target, "actor", v.Name)
	http.Redirect(w, r, pagePrefix+"runs/"+id, http.StatusSeeOther)
}

// actorName returns the caller's name for an operation request. The operation appends the local node's name itself.
func actorName(name, localNode string) string {
	user, node, ok := strings.Cut(name, "@")
	if !ok || node == localNode {
		return user
	}
	return user + " of " + node
}

func actionTitle(p actionPlan, target string) string {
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

// buildRequest returns the operation kind and request for an action.
func buildRequest(action, target, reason string) (kind string, req json.RawMessage) {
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
		return kind, nil // unreachable: strings and bools always marshal
	}
	return kind, data
}
