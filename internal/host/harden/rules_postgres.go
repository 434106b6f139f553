package harden

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"pgha/internal/base/pgsession"
)

// The rules about PostgreSQL. What pgha itself owns is looked at, so that a change
// behind its back is seen; what is the operator's to choose is set through the
// cluster's settings; what only the operator can judge is a finding.

func postgresRules() []Rule {
	rules := slices.Concat(postgresLoginRules(), postgresLogRules(), postgresServerRules(), postgresRightsRules())
	for i := range rules {
		needs := rules[i].Needs
		rules[i].Needs = func(h *Host) string {
			if why := noPostgres(h); why != "" || needs == nil {
				return why
			}
			return needs(h)
		}
	}
	return rules
}

// postgresRefs are references to the list of pgdsat, which follows the CIS benchmark of
// PostgreSQL in its chapters and adds checks of its own.
func postgresRefs(numbers ...string) []string {
	var refs []string
	for _, n := range numbers {
		refs = append(refs, "pgdsat 2.0 "+n)
	}
	return refs
}

// finding is a Want of one probe: look returns what is wrong.
func finding(what, want string, look func(context.Context, Postgres) ([]string, error)) func(context.Context, *Host) ([]Item, error) {
	return func(context.Context, *Host) ([]Item, error) {
		return []Item{Probe{Name: what, Want: what + ": " + want, Look: func(ctx context.Context, h *Host) (string, bool, error) {
			wrong, err := look(ctx, h.Postgres)
			return listed(what, wrong), err == nil && len(wrong) == 0, err
		}}}, nil
	}
}

// settingsLook is a finding about values of pg_settings on every node.
func settingsLook(what, want string, wants ...Parameter) func(context.Context, *Host) ([]Item, error) {
	return finding(what, want, func(ctx context.Context, p Postgres) ([]string, error) {
		nodes, err := p.Everywhere(ctx, "SELECT name, setting FROM "+pgsession.Configured)
		if err != nil {
			return nil, err
		}
		var wrong []string
		for _, w := range wants {
			for node, rows := range nodes {
				for _, row := range rows {
					if row[0] == w.Name && !w.good(row[1]) {
						wrong = append(wrong, fmt.Sprintf("%s is %q on %s", w.Name, row[1], node))
					}
				}
			}
		}
		slices.Sort(wrong)
		return wrong, nil
	})
}

// parameters is a Want that sets parameters.
func parameters(name string, wants ...Parameter) func(context.Context, *Host) ([]Item, error) {
	return func(context.Context, *Host) ([]Item, error) {
		return []Item{Parameters{Name: name, Wants: wants}}, nil
	}
}

func not(values ...string) func(string) bool {
	return func(v string) bool { return !slices.Contains(values, strings.ToLower(v)) }
}

func oneOf(values ...string) func(string) bool {
	return func(v string) bool { return slices.Contains(values, strings.ToLower(v)) }
}

func postgresLoginRules() []Rule {
	return []Rule{
		{
			ID: "pg-hba-tls", Title: "Nobody logs in over the network without TLS", Profile: Server,
			Why: "passwords and data could be read on the way", Refs: postgresRefs("5.2", "5.5", "6.8"),
			Want: finding("lines of pg_hba.conf without TLS", "none", hbaLook(hbaWithoutTLS)),
		},
		{
			ID: "pg-hba-methods", Title: "Who logs in proves who it is, with SCRAM, a certificate or the account", Profile: Server,
			Why: "trust asks for nothing, md5 and password give the password away", Refs: postgresRefs("5.1", "5.2"),
			Want: finding("lines of pg_hba.conf with a weak method", "none", hbaLook(hbaWeak)),
		},
		{
			ID: "pg-hba-superuser", Title: "Superusers log in from elsewhere with a certificate or not at all", Profile: Server,
			Why: "a superuser's password that leaks is the whole cluster", Refs: postgresRefs("5.8"),
			Want: finding("superusers that may log in from elsewhere with a password", "none: ALTER ROLE NAME NOSUPERUSER", superusersRemote),
		},
		{
			ID: "pg-hba-last", Title: "The last line of pg_hba.conf refuses everybody else", Profile: Server,
			Why: "who reads it sees that nothing was forgotten", Refs: postgresRefs("5.2"),
			Want: finding("end of pg_hba.conf", "reject for all", hbaLook(hbaOpenEnd)),
		},
		{
			ID: "pg-hba-narrow", Title: "Passwords are taken from named networks alone", Profile: Strict,
			Why: "a password that leaks is good for nothing elsewhere", Refs: postgresRefs("5.6"),
			Risk: "nothing is changed: pgha config set clients=10.0.0.0/16 does",
			Want: finding("lines of pg_hba.conf for the whole world", "none: pgha config set clients=NETWORK,...", hbaLook(hbaWorld)),
		},
		{
			ID: "pg-password-encryption", Title: "Passwords are stored for SCRAM", Profile: Server,
			Why: "what md5 stores is as good as the password", Refs: postgresRefs("5.9"),
			Want: settingsLook("storage of passwords", "scram-sha-256", Parameter{Name: "password_encryption", Value: "scram-sha-256"}),
		},
		{
			ID: "pg-password-hashes", Title: "No role has a password that was stored otherwise", Profile: Server,
			Why: "what md5 stores is as good as the password", Refs: postgresRefs("5.9"),
			Want: finding("roles whose password is not stored for SCRAM", `none: pgha user passwd NAME, or \password in psql`, query(
				"SELECT rolname FROM pg_catalog.pg_authid WHERE rolpassword IS NOT NULL AND rolpassword NOT LIKE 'SCRAM-SHA-256$%' ORDER BY 1")),
		},
		{
			ID: "pg-authentication-timeout", Title: "A login takes half a minute at most", Profile: Server,
			Why: "connections that never log in keep others out", Refs: postgresRefs("5.4"),
			Want: parameters("authentication timeout", Parameter{Name: "authentication_timeout", Value: "30s", OK: between(1, 60-1)}),
		},
	}
}

func postgresLogRules() []Rule {
	on := oneOf("on")
	return []Rule{
		{
			ID: "pg-log-connections", Title: "Logins and their ends are logged", Profile: Server,
			Why: "who was there can be told afterwards", Refs: postgresRefs("3.1.20", "3.1.21"),
			Risk: "two lines in the log for each connection",
			Want: parameters("log of connections", Parameter{Name: "log_connections", Value: "on", OK: not("off", "")},
				Parameter{Name: "log_disconnections", Value: "on"}),
		},
		{
			ID: "pg-log-statement", Title: "Changes of the schema and of roles are logged", Profile: Server,
			Why: "who changed what can be told afterwards", Refs: postgresRefs("3.1.25"),
			Risk: "a password that somebody writes into ALTER ROLE is in the log, too: pgha user and psql's \\password send none",
			Want: parameters("log of statements", Parameter{Name: "log_statement", Value: "ddl", OK: oneOf("ddl", "mod", "all")}),
		},
		{
			ID: "pg-log-replication", Title: "Commands of replication are logged", Profile: Server,
			Why: "a copy of all data is made that way", Refs: postgresRefs("7.2"),
			Want: parameters("log of replication", Parameter{Name: "log_replication_commands", Value: "on"}),
		},
		{
			ID: "pg-log-files", Title: "The log is written to files of its own, for nobody else to read", Profile: Server,
			Why: "statements in it hold data", Refs: postgresRefs("3.1.2-9", "3.1.26", "3.1.27"),
			Want: settingsLook("log files", "as pgha sets them",
				Parameter{Name: "logging_collector", Value: "on", OK: on},
				Parameter{Name: "log_file_mode", Value: "0600", OK: oneOf("0600", "0400")},
				Parameter{Name: "log_truncate_on_rotation", Value: "on", OK: on},
				Parameter{Name: "log_timezone", Value: "UTC", OK: oneOf("utc", "etc/utc")},
				Parameter{Name: "log_directory", OK: func(v string) bool { return strings.HasPrefix(v, "/") }}),
		},
		{
			ID: "pg-log-content", Title: "A line of the log tells when, who, from where and what went wrong", Profile: Server,
			Why: "a line without them helps nobody", Refs: postgresRefs("3.1.14-19", "3.1.22-24"),
			Want: settingsLook("content of the log", "as PostgreSQL and pgha have it by default",
				Parameter{Name: "log_line_prefix", OK: func(v string) bool {
					for _, part := range []string{"%m", "%p", "%u", "%d", "%a", "%h"} {
						if !strings.Contains(v, part) {
							return false
						}
					}
					return true
				}},
				Parameter{Name: "log_error_verbosity", OK: not("terse")},
				Parameter{Name: "log_min_messages", OK: not("error", "log", "fatal", "panic")},
				Parameter{Name: "log_min_error_statement", OK: not("log", "fatal", "panic")},
				Parameter{Name: "log_hostname", OK: oneOf("off")},
				Parameter{Name: "debug_print_parse", OK: oneOf("off")},
				Parameter{Name: "debug_print_rewritten", OK: oneOf("off")},
				Parameter{Name: "debug_print_plan", OK: oneOf("off")},
				Parameter{Name: "debug_pretty_print", OK: on}),
		},
		{
			ID: "pg-audit", Title: "pgaudit is in use, where it is installed", Profile: Strict,
			Why: "the log then tells who has been given what", Refs: postgresRefs("3.2"),
			Risk: "it needs a restart of PostgreSQL: pgha restart --rolling --pending",
			Want: auditExtension,
		},
	}
}

// auditExtension adds pgaudit only if every node could load it: a PostgreSQL that
// cannot load a library does not start.
func auditExtension(ctx context.Context, h *Host) ([]Item, error) {
	nodes, err := h.Postgres.Everywhere(ctx, `SELECT pg_catalog.current_setting('shared_preload_libraries'),
		EXISTS (SELECT FROM pg_catalog.pg_available_extensions WHERE name = 'pgaudit')::text`)
	if err != nil {
		return nil, err
	}
	var without []string
	loaded := ""
	for node, rows := range nodes {
		loaded = rows[0][0]
		if rows[0][1] != "true" {
			without = append(without, node)
		}
	}
	slices.Sort(without)
	if len(without) == len(nodes) {
		return nil, nil // nothing to do
	}
	if len(without) > 0 {
		return []Item{Probe{Name: "pgaudit", Want: "installed on all data nodes, or on none", Look: func(context.Context, *Host) (string, bool, error) {
			return "pgaudit is not installed on " + strings.Join(without, " and "), false, nil
		}}}, nil
	}
	has := func(v string) bool {
		return slices.ContainsFunc(strings.Split(v, ","), func(l string) bool { return strings.TrimSpace(l) == "pgaudit" })
	}
	libraries := loaded
	if !has(loaded) {
		libraries = strings.TrimPrefix(loaded+", pgaudit", ", ")
		// It may wait for a restart already.
		if own, err := h.Postgres.Parameters(ctx); err == nil && has(own["shared_preload_libraries"]) {
			libraries = own["shared_preload_libraries"]
		}
	}
	return []Item{Parameters{Name: "pgaudit", Wants: []Parameter{{Name: "shared_preload_libraries", Value: libraries, OK: has}}}}, nil
}

func postgresServerRules() []Rule {
	off := oneOf("off")
	return []Rule{
		{
			ID: "pg-tls", Title: "TLS is on, from version 1.2, with ciphers that keep the past secret", Profile: Server,
			Why: "what is recorded today must not be read when a key leaks tomorrow", Refs: postgresRefs("6.8"),
			Want: settingsLook("TLS", "as pgha sets it",
				Parameter{Name: "ssl", OK: oneOf("on")},
				Parameter{Name: "ssl_min_protocol_version", OK: oneOf("tlsv1.2", "tlsv1.3")},
				Parameter{Name: "ssl_ciphers", OK: strongCiphers},
				Parameter{Name: "ssl_prefer_server_ciphers", OK: oneOf("on")}),
		},
		{
			ID: "pg-checksums", Title: "Data has checksums", Profile: Server,
			Why: "a disk that lies is found before the last good backup is gone", Refs: postgresRefs("1.3.3"),
			// Until all have them, pg_rewind leaves pages behind that PostgreSQL refuses.
			Risk: "nothing is changed: run pg_checksums --enable on one stopped replica, start it, pgha switchover to it, and pgha reinit every other data node at once (pgha help checksums)",
			Want: settingsLook("checksums", "on", Parameter{Name: "data_checksums", OK: oneOf("on")}),
		},
		{
			ID: "pg-safe-settings", Title: "Nothing is set that damages data or loads foreign code", Profile: Server,
			Why: "each is a way to lose data or to run code as the server", Refs: postgresRefs("6.2-6"),
			Want: settingsLook("settings", "as PostgreSQL has them by default",
				Parameter{Name: "fsync", OK: oneOf("on")},
				Parameter{Name: "full_page_writes", OK: oneOf("on")},
				Parameter{Name: "zero_damaged_pages", OK: off},
				Parameter{Name: "ignore_checksum_failure", OK: off},
				Parameter{Name: "ignore_invalid_pages", OK: off},
				Parameter{Name: "ignore_system_indexes", OK: off},
				Parameter{Name: "allow_system_table_mods", OK: off},
				Parameter{Name: "allow_in_place_tablespaces", OK: off},
				Parameter{Name: "local_preload_libraries", OK: oneOf("")},
				Parameter{Name: "backslash_quote", OK: oneOf("safe_encoding", "off")},
				Parameter{Name: "dynamic_library_path", OK: oneOf("$libdir")},
				Parameter{Name: "row_security", OK: oneOf("on")}),
		},
		{
			ID: "pg-socket", Title: "The socket is not for every account of the host", Profile: Server,
			Why: "who is on the host may try to log in", Refs: postgresRefs("2.5"),
			Want: settingsLook("mode of the socket", "0770 or less", Parameter{Name: "unix_socket_permissions", OK: oneOf("0700", "0770", "0750", "0600", "0660")}),
		},
		{
			ID: "pg-data-modes", Title: "The data directory is PostgreSQL's alone", Profile: Server,
			Why: "its files hold all data in the clear", Refs: postgresRefs("1.3", "2.2", "2.4"),
			Risk: "nothing is changed: the directory is not root's, who could be led elsewhere",
			Want: dataModes,
		},
		{
			ID: "pg-passfiles", Title: "No password lies in a file of the account postgres", Profile: Server,
			Why: "who reads the file is who the password makes one", Refs: postgresRefs("2.3"),
			Want: passfiles,
		},
	}
}

// strongCiphers accepts lists of OpenSSL that name nothing but forward secrecy
// with authenticated encryption.
func strongCiphers(list string) bool {
	for part := range strings.SplitSeq(list, ":") {
		if strings.HasPrefix(part, "!") || strings.HasPrefix(part, "-") || strings.HasPrefix(part, "@") {
			continue
		}
		if !strings.Contains(part, "ECDHE") || !strings.Contains(part, "GCM") && !strings.Contains(part, "CHACHA20") {
			return false
		}
	}
	return list != ""
}

// query is a look whose rows are what is wrong.
func query(sql string) func(context.Context, Postgres) ([]string, error) {
	return func(ctx context.Context, p Postgres) ([]string, error) { return flat(p.Rows(ctx, "", sql)) }
}

func flat(rows [][]string, err error) ([]string, error) {
	var out []string
	for _, row := range rows {
		out = append(out, strings.Join(row, " "))
	}
	return out, err
}

// everyDatabase is query in each database; a row names its database first.
func everyDatabase(sql string) func(context.Context, Postgres) ([]string, error) {
	return func(ctx context.Context, p Postgres) ([]string, error) {
		databases, err := flat(p.Rows(ctx, "", "SELECT datname FROM pg_catalog.pg_database WHERE datallowconn ORDER BY 1"))
		if err != nil {
			return nil, err
		}
		var wrong []string
		for _, database := range databases {
			rows, err := flat(p.Rows(ctx, database, sql))
			if err != nil {
				return nil, fmt.Errorf("database %s: %w", database, err)
			}
			for _, row := range rows {
				wrong = append(wrong, row+" in "+database)
			}
		}
		return wrong, nil
	}
}
