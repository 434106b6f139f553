package drivers

import (
	"cmp"
	"fmt"
	"strings"
)

// notes returns the costs and limits of a configuration, the gravest first.
func (c Client) notes(v view, out Configuration) (notes []string) {
	add := func(format string, args ...any) { notes = append(notes, fmt.Sprintf(format, args...)) }
	switch {
	case out.SQL == "":
	case c.SetsIntervalStyle:
		add("Warning: this PgBouncer discards the IntervalStyle that %s sets, so %[1]s would read intervals as nil and store NULL. "+
			"First run this statement, and give other drivers another user, because some misread that style:\n\n    %s", c.Title, out.SQL)
	default:
		add("Warning: the pooler refuses statement_timeout in a connection's settings. First run this statement, which applies to all "+
			"new sessions of the user in this database, including migrations:\n\n    %s", out.SQL)
	}
	switch {
	case !c.UnknownDriver:
	case v.Pooled:
		add("Warning: this port leads to the pooler, through which many applications fail, such as Gitea and Miniflux. " +
			"Open the direct port, and print these fields again: pgha config set direct_port=5434")
	case v.DirectPort != "":
		add("Port %s is the direct port, which never uses the pooler. Your own firewall or load balancer must pass it too.", v.DirectPort)
	}
	if out.NeedsOneAddress {
		add("Warning: %s cannot use a list of hosts, so the application is down whenever %s is. It needs one address that follows the "+
			"primary: set a floating address (pgha help floating-ip), or name a load balancer with --host.", c.Title, v.Hosts())
	}
	if c.TimesWholeList && v.Batch && len(v.Addresses) > 1 {
		add("Warning: with --batch, %s cannot connect while the first host is silent. Print the configuration again then, or use one "+
			"address that follows the primary.", c.Title)
	}
	if c.ListNote != "" && len(v.Addresses) > 1 {
		add("To get past a failed host in the list, %s needs %s.", c.Title, c.ListNote)
	}
	if c.Note != "" {
		notes = append(notes, c.Note)
	}
	switch {
	case v.ReplyTimeout > 0:
		add("Warning: the server cancels each statement after %g s (statement_timeout), and %s closes the connection after %g s "+
			"without a reply. A statement that fails with a connection error may have committed: check before you repeat it. "+
			"Do not use this configuration for migrations, reports or cursors that pause.",
			v.statementTimeout().Seconds(), c.ReplyOption, v.ReplyTimeout.Seconds())
	case len(out.Sysctls) > 0:
		notes = append(notes, c.sysctlNote(v, out.Sysctls))
	case v.UserTimeout() > 0:
		add("%s ends the wait for a failed host, on Linux clients. It also ends any large send, such as COPY FROM or a batch of "+
			"statements, that waits %.0f s for a lock or a slow statement. For such jobs, add --batch to the command db url.",
			c.UserTimeoutOption, v.UserTimeout().Seconds())
	}
	if v.Pooled && !c.UnknownDriver {
		add("The pooler resets each session after every transaction. Run migrations and pg_dump through the direct port: pgha help pooler")
	}
	if c.Untested {
		add("This configuration follows the documentation of %s, and has not been tested.", c.Title)
	}
	ca := strings.TrimSpace("Copy the output of pgha cert ca to the client, as " + CAFile + ". " + c.CANote)
	if v.OwnCertificate {
		ca = "The client needs the server certificate's root CA in the system's or Java's trust store."
	}
	add("%s Put the password into %s.", ca, cmp.Or(c.Password, "the environment variable PGPASSWORD"))
	return notes
}

// sysctlNote gives the wait for a failed host with Linux's defaults and with the sysctls.
func (c Client) sysctlNote(v view, sysctls []string) string {
	wait := "the application waits for a failed host for about 15 minutes"
	switch {
	case v.Route == Floating:
		wait = "a connection that was opened in the last second before a host failed can wait for over two hours"
	case c.HostKeepAlive:
		wait += ", or over two hours during a statement"
	}
	note := fmt.Sprintf("Set these sysctls on the client's Linux host (in /etc/sysctl.d) or for its container:\n\n    %s\n\n"+
		"Without them, %s. With them, it waits about %.0f s. They also apply to the other TCP connections of that host or container.",
		strings.Join(sysctls, "\n    "), wait, v.Host.Silence().Seconds())
	if c.ReplyOption != "" && !v.Batch {
		note += " If you cannot set them, use --reply-timeout."
	}
	if c.UnknownDriver {
		note += " A Go program sets its own keepalives, with which a running statement can still wait for 150 s."
	}
	return note
}
