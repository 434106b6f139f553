package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/config"
)

func statusCommand() *cli.Command {
	return &cli.Command{
		Name:  "status",
		Usage: "show the cluster's health, its members and how to fix problems",
		Description: "Exit status: 0 healthy, 1 degraded, 2 no primary (clients cannot write), 3 unknown.\n" +
			"With --nagios: 0 OK, 1 WARNING, 2 CRITICAL (whenever clients cannot write), 3 UNKNOWN.",
		UsageText: "pgha status\n" +
			"until sudo pgha status > /dev/null; do sleep 5; done   # wait until the cluster is healthy",
		Flags:       []cli.Flag{jsonFlag, &cli.BoolFlag{Name: "nagios", Usage: "print one line as a plugin for Nagios, Icinga or Checkmk"}},
		Subcommands: []*cli.Command{acknowledgeCommand()},
		Action: func(c *cli.Context) error {
			if !c.Bool("nagios") {
				return withUnknownExitStatus(showStatus(c.Context, c.App.Writer, config.DefaultPaths(), c.Bool("json"), isVerbose(c)))
			}
			if c.Bool("json") {
				return errors.New("--nagios and --json exclude each other: use one of them")
			}
			result := runPlugin(c.Context, config.DefaultPaths(), pluginTimeout)
			return exitError{code: result.print(c.App.Writer)}
		},
	}
}

// withUnknownExitStatus gives err the exit status api.Unknown, unless err already has a status. Any other value would be mistaken
// for the cluster's health.
func withUnknownExitStatus(err error) error {
	var exit exitError
	if err == nil || errors.As(err, &exit) {
		return err
	}
	return exitError{int(api.Unknown), err}
}

// statusTimeout bounds the wait for the daemon, whose own requests time out after a few seconds.
const statusTimeout = 15 * time.Second

func showStatus(ctx context.Context, w io.Writer, paths config.Paths, asJSON, verbose bool) error {
	requestCtx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	s, err := api.NewLocal(paths).Status(requestCtx)
	if err != nil {
		return showOfflineStatus(ctx, w, paths, asJSON, err)
	}
	if asJSON {
		s.Conditions = s.ActiveConditions()
		err = printJSON(w, s)
	} else {
		printStatus(w, s, verbose)
	}
	if err == nil && s.Health != api.Healthy {
		return exitError{code: int(s.Health)}
	}
	return err
}

// withRootHint replaces an error from reading the node state with a hint to use sudo, where that applies.
func withRootHint(command string, err error) error {
	if os.Geteuid() != 0 && !errors.Is(err, config.ErrNoNode) {
		return fmt.Errorf("pgha %s needs root: sudo pgha %s", command, command)
	}
	return err
}

// printStatus prints the cluster status: first its health, any risk to data and the remedies, then the details.
func printStatus(w io.Writer, s api.Status, verbose bool) {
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
	printToDo(w, s.ToDo)
	printAcknowledgeHint(w, s)
	fmt.Fprintln(w)
	printLine("Cluster  %s (%s)%s, seen by %s", s.Cluster, s.ClusterID, describeGeneration(s), s.SeenBy)
	if text := s.SitesText(); text != "" {
		printLine("Sites    %s", text)
	}
	if s.Gate != nil {
		printLine("Fencing  %s", s.Gate.GateText())
		if len(s.Gate.Failovers) > 0 {
			last := s.Gate.Failovers[0]
			describe := api.FailoverBrief
			if verbose {
				describe = api.FailoverText
			}
			printLine("Last     %s %s", api.FailoverNoun(last), describe(last))
		}
	}
	if text := s.ContactText(time.Now()); text != "" && verbose {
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

func printToDo(w io.Writer, todo []string) {
	for _, t := range todo {
		fmt.Fprintf(w, "  -> %s\n", api.Printable(t))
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
		text += ", DETACHED COPY"
	}
	return text
}
