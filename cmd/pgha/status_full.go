package main

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"pgha/api"
)

// printFullStatus prints the cluster status: first its health, any risk to data and the remedies, then the details.
func printFullStatus(w screen, s api.Status) {
	// Sanitize each line, because users choose the names of databases and tables.
	printLine := func(format string, args ...any) { fmt.Fprintln(w, api.Printable(fmt.Sprintf(format, args...))) }
	printLine("%s: %s", strings.ToUpper(s.Health.String()), s.Verdict)
	printLine("Data: %s", s.Promise.DataText())
	if text := s.FailoverSummary(); text != "" {
		printLine("%s", text)
	}
	for _, line := range s.OperationLines() {
		printLine("Running: %s", line)
	}
	if s.Waiting != "" {
		printLine("This node is starting: %s", s.Waiting)
	}
	printRemedies(w, s)
	w.printLines(acknowledgeHint(w, s))
	fmt.Fprintln(w)
	printLine("Cluster  %s (%s)%s, seen by %s", s.Cluster, s.ClusterID, describeGeneration(s), s.SeenBy)
	if text := s.SitesText(); text != "" {
		printLine("Sites    %s", text)
	}
	if s.Gate != nil {
		printLine("Fencing  %s", s.Gate.GateText())
		if len(s.Gate.Failovers) > 0 {
			last := s.Gate.Failovers[0]
			printLine("Last     %s %s", api.FailoverNoun(last), api.FailoverText(last))
		}
	}
	if text := s.ContactText(time.Now()); text != "" {
		printLine("Stalls   %s", text)
	}
	if s.Health != api.Unknown && s.Leader != "" && (s.Backups == nil || !s.Backups.On) {
		printLine("Backups  %s", s.Backups.OffText())
	}
	for i, line := range s.Backups.Lines(time.Now()) {
		printLine("%-8s %s", []string{"Backups", ""}[min(i, 1)], line)
	}
	if text := s.VerifiedText(); text != "" && s.Health != api.Unknown && s.Leader != "" {
		printLine("Verified %s", text)
	}
	if text := s.UsageText(); text != "" {
		printLine("Usage    %s", text)
	}
	if s.Undo != nil {
		printLine("Restored %s", s.Undo)
	}
	if text := s.Updates.String(); text != "" {
		printLine("Updates  %s", text)
	}
	for _, line := range s.HostEventLines() {
		printLine("Host     %s", line)
	}
	if s.Planned != nil {
		printLine("Planned  %s (pgha switchover --cancel)", s.Planned)
	}
	if text := describeChecklist(s.Checklist); text != "" {
		printLine("Checks   %s", text)
	}
	if s.JoinTokens > 0 {
		printLine("Joining  open to hosts with an unused token or secret (%d): pgha token list, pgha token revoke ID", s.JoinTokens)
	}
	fmt.Fprintln(w)
	t := newTable(w)
	fmt.Fprintln(t, "MEMBER\tADDRESS\tROLE\tSTATE\tTL\tLAG\tETCD\tCERTIFICATE EXPIRES")
	for _, m := range s.Members {
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", m.Name, m.Addr, m.RoleText(), m.StateText(),
			m.TimelineText(), m.LagText(), m.EtcdText(), api.DateText(m.CertExpires, time.Now()))
	}
	// w is a buffer or a terminal, so there is nowhere to report a write error.
	_ = t.Flush()
	fmt.Fprintf(w, "\nRead-write  %s\nRead-only   %s\n", formatEndpoints(s.ReadWrite, s.Members), formatEndpoints(s.ReadOnly, s.Members))
	for _, f := range s.Floating {
		fmt.Fprintf(w, "Floating    %s\n", f)
	}
	if len(s.Direct) > 0 {
		fmt.Fprintf(w, "Direct      %s\n", formatEndpoints(s.Direct, s.Members))
	}
}

// formatEndpoints joins client addresses, and marks those of unreachable nodes.
func formatEndpoints(endpoints []string, members []api.MemberStatus) string {
	var out []string
	for _, endpoint := range endpoints {
		addr, err := netip.ParseAddrPort(endpoint)
		for _, m := range members {
			if err == nil && m.Addr == addr.Addr() && !m.Reachable && m.Postgres == "" && m.Waiting == "" {
				endpoint += " (unreachable)"
			}
		}
		out = append(out, endpoint)
	}
	return strings.Join(out, "  ")
}

// describeGeneration continues the cluster's name if the cluster was recovered, or is a test copy.
func describeGeneration(s api.Status) (text string) {
	if s.Generation > 1 {
		text = fmt.Sprintf(", generation %d", s.Generation)
	}
	if s.Detached {
		text += ", DETACHED CLUSTER"
	}
	return text
}
