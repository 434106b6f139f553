package harden

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"pgha/internal/base/pgsession"
)

// postgresRules returns the rules for PostgreSQL. Settings that pgha owns are checked for external changes. Settings that the
// operator may choose are set through the cluster settings. Matters that need the operator's judgment are only reported.

func postgresRules() []Rule {
	rules := slices.Concat(postgresLoginRules(), postgresLogRules(), postgresServerRules(), postgresPrivilegeRules())
	for i := range rules {
		needs := rules[i].SkipReason
		rules[i].SkipReason = func(h *Host) string {
			if reason := skipWithoutPostgres(h); reason != "" || needs == nil {
				return reason
			}
			return needs(h)
		}
	}
	return rules
}

// postgresRefs returns references to pgdsat, which follows the chapters of the CIS PostgreSQL benchmark and adds its own checks.
func postgresRefs(numbers ...string) []string {
	var refs []string
	for _, n := range numbers {
		refs = append(refs, "pgdsat 2.0 "+n)
	}
	return refs
}

// postgresProbe returns a Rule.Items with one probe. check returns the violations.
func postgresProbe(
	label, want string, check func(context.Context, Postgres) ([]string, error),
) func(context.Context, *Host) ([]Item, error) {
	return findingsProbe(label, want, func(ctx context.Context, h *Host) ([]string, error) { return check(ctx, h.Postgres) })
}

// settingsProbe returns a postgresProbe that checks pg_settings on every node.
func settingsProbe(label, want string, wants ...Parameter) func(context.Context, *Host) ([]Item, error) {
	return postgresProbe(label, want, func(ctx context.Context, p Postgres) ([]string, error) {
		nodes, err := p.QueryAllNodes(ctx, "SELECT name, setting FROM "+pgsession.Configured)
		if err != nil {
			return nil, err
		}
		var violations []string
		for _, w := range wants {
			for node, rows := range nodes {
				for _, row := range rows {
					if row[0] == w.Name && !w.accepts(row[1]) {
						violations = append(violations, fmt.Sprintf("%s is %q on %s", w.Name, row[1], node))
					}
				}
			}
		}
		slices.Sort(violations)
		return violations, nil
	})
}

// parameterItems returns a Rule.Items that sets parameters.
func parameterItems(name string, wants ...Parameter) func(context.Context, *Host) ([]Item, error) {
	return fixedItems(Parameters{Name: name, Wants: wants})
}

func noneOf(values ...string) func(string) bool {
	return func(v string) bool { return !slices.Contains(values, strings.ToLower(v)) }
}

func oneOf(values ...string) func(string) bool {
	return func(v string) bool { return slices.Contains(values, strings.ToLower(v)) }
}

func postgresLoginRules() []Rule {
	return []Rule{
		{
			ID: "pg-hba-tls", Title: "Network logins require TLS", Profile: Server,
			Why: "passwords and data could be read in transit", Refs: postgresRefs("5.2", "5.5", "6.8"),
			Items: postgresProbe("lines of pg_hba.conf without TLS", "none", hbaCheck(hbaWithoutTLS)),
		},
		{
			ID: "pg-hba-methods", Title: "Logins require SCRAM, certificate or peer authentication", Profile: Server,
			Why: "trust does not authenticate; md5 and password expose the password", Refs: postgresRefs("5.1", "5.2"),
			Items: postgresProbe("lines of pg_hba.conf with a weak method", "none", hbaCheck(hbaWeakMethods)),
		},
		{
			ID: "pg-hba-superuser", Title: "Remote superuser logins require a certificate", Profile: Server,
			Why: "a leaked superuser password compromises the whole cluster", Refs: postgresRefs("5.8"),
			Items: postgresProbe("superusers that can log in remotely with a password",
				noSuperusers, checkRemoteSuperusers),
		},
		{
			ID: "pg-hba-last", Title: "The last line of pg_hba.conf rejects all other connections", Profile: Server,
			Why: "an explicit default makes the file easier to audit", Refs: postgresRefs("5.2"),
			Items: postgresProbe("end of pg_hba.conf", "reject for all", hbaCheck(hbaMissingFinalReject)),
		},
		{
			ID: "pg-hba-narrow", Title: "Password logins are limited to listed networks", Profile: Strict,
			Why: "a leaked password is then useless from other networks", Refs: postgresRefs("5.6"),
			Risk: "nothing is changed: set the networks yourself, such as pgha config set clients=10.0.0.0/16",
			Items: postgresProbe("lines of pg_hba.conf that admit any address",
				"none: pgha config set clients=NETWORK,...", hbaCheck(hbaOpenToWorld)),
		},
		{
			ID: "pg-password-encryption", Title: "New passwords are hashed with SCRAM", Profile: Server,
			Why: "an md5 hash is enough to log in", Refs: postgresRefs("5.9"),
			Items: settingsProbe("password hashing", "scram-sha-256", Parameter{Name: "password_encryption", Value: "scram-sha-256"}),
		},
		{
			ID: "pg-password-hashes", Title: "All existing passwords are hashed with SCRAM", Profile: Server,
			Why: "an md5 hash is enough to log in", Refs: postgresRefs("5.9"),
			Items: postgresProbe("roles whose password is not hashed with SCRAM",
				`none: set the same password again, with \password in psql; its clients must support SCRAM`, queryCheck(
					"SELECT rolname FROM pg_catalog.pg_authid WHERE rolpassword IS NOT NULL AND rolpassword NOT LIKE 'SCRAM-SHA-256$%' ORDER BY 1")),
		},
		{
			ID: "pg-authentication-timeout", Title: "Authentication times out after 30 seconds", Profile: Server,
			Why: "unauthenticated connections use up connection slots", Refs: postgresRefs("5.4"),
			Items: parameterItems("authentication timeout", Parameter{Name: "authentication_timeout", Value: "30s", OK: between(1, 60-1)}),
		},
	}
}

func postgresLogRules() []Rule {
	on := oneOf("on")
	return []Rule{
		{
			ID: "pg-log-connections", Title: "Connections and disconnections are logged", Profile: Server,
			Why: "access can be traced afterwards", Refs: postgresRefs("3.1.20", "3.1.21"),
			Risk: "two lines in the log for each connection",
			Items: parameterItems("log of connections", Parameter{Name: "log_connections", Value: "on", OK: noneOf("off", "")},
				Parameter{Name: "log_disconnections", Value: "on"}),
		},
		{
			ID: "pg-log-statement", Title: "Schema and role changes are logged", Profile: Server,
			Why: "changes can be traced to a user", Refs: postgresRefs("3.1.25"),
			Risk:  "a plaintext password in ALTER ROLE is logged too; pgha user and psql's \\password do not send one",
			Items: parameterItems("log of statements", Parameter{Name: "log_statement", Value: "ddl", OK: oneOf("ddl", "mod", "all")}),
		},
		{
			ID: "pg-log-replication", Title: "Replication commands are logged", Profile: Server,
			Why: "replication can copy all data", Refs: postgresRefs("7.2"),
			Items: parameterItems("log of replication", Parameter{Name: "log_replication_commands", Value: "on"}),
		},
		{
			ID: "pg-log-files", Title: "PostgreSQL logs to its own private files", Profile: Server,
			Why: "logged statements contain data", Refs: postgresRefs("3.1.2-9", "3.1.26", "3.1.27"),
			Items: settingsProbe("log files", "as pgha sets them",
				Parameter{Name: "logging_collector", Value: "on", OK: on},
				Parameter{Name: "log_file_mode", Value: "0600", OK: oneOf("0600", "0400")},
				Parameter{Name: "log_truncate_on_rotation", Value: "on", OK: on},
				Parameter{Name: "log_timezone", Value: "UTC", OK: oneOf("utc", "etc/utc")},
				Parameter{Name: "log_directory", OK: func(v string) bool { return strings.HasPrefix(v, "/") }}),
		},
		{
			ID: "pg-log-content", Title: "Log lines show the time, user, client and error", Profile: Server,
			Why: "an investigation needs these details", Refs: postgresRefs("3.1.14-19", "3.1.22-24"),
			Items: settingsProbe("content of the log", "the defaults of PostgreSQL and pgha",
				Parameter{Name: "log_line_prefix", OK: func(v string) bool {
					for _, part := range []string{"%m", "%p", "%u", "%d", "%a"} {
						if !strings.Contains(v, part) {
							return false
						}
					}
					return strings.Contains(v, "%h") || strings.Contains(v, "%r")
				}},
				Parameter{Name: "log_error_verbosity", OK: noneOf("terse")},
				Parameter{Name: "log_min_messages", OK: noneOf("error", "log", "fatal", "panic")},
				Parameter{Name: "log_min_error_statement", OK: noneOf("log", "fatal", "panic")},
				Parameter{Name: "log_hostname", OK: oneOf("off")},
				Parameter{Name: "debug_print_parse", OK: oneOf("off")},
				Parameter{Name: "debug_print_rewritten", OK: oneOf("off")},
				Parameter{Name: "debug_print_plan", OK: oneOf("off")},
				Parameter{Name: "debug_pretty_print", OK: on}),
		},
		{
			ID: "pg-audit", Title: "pgaudit is in use, where it is installed", Profile: Strict,
			Why: "the log then records granted privileges", Refs: postgresRefs("3.2"),
			Risk:  "requires a restart of PostgreSQL: pgha restart --rolling --pending",
			Items: pgauditItems,
		},
	}
}

// pgauditItems enables pgaudit only if every node can load it: PostgreSQL does not start if a preloaded library is missing.
func pgauditItems(ctx context.Context, h *Host) ([]Item, error) {
	nodes, err := h.Postgres.QueryAllNodes(ctx, `SELECT pg_catalog.current_setting('shared_preload_libraries'),
		EXISTS (SELECT FROM pg_catalog.pg_available_extensions WHERE name = 'pgaudit')::text`)
	if err != nil {
		return nil, err
	}
	var missingOn []string
	loaded := ""
	for node, rows := range nodes {
		loaded = rows[0][0]
		if rows[0][1] != "true" {
			missingOn = append(missingOn, node)
		}
	}
	slices.Sort(missingOn)
	if len(missingOn) == len(nodes) {
		return nil, nil // nothing to do
	}
	if len(missingOn) > 0 {
		return []Item{Probe{Name: "pgaudit", Want: "installed on all data nodes, or on none",
			Check: func(context.Context, *Host) (string, bool, error) {
				return "pgaudit is not installed on " + strings.Join(missingOn, " and "), false, nil
			}}}, nil
	}
	hasPgaudit := func(v string) bool {
		return slices.ContainsFunc(strings.Split(v, ","), func(l string) bool { return strings.TrimSpace(l) == "pgaudit" })
	}
	libraries := loaded
	if !hasPgaudit(loaded) {
		libraries = strings.TrimPrefix(loaded+", pgaudit", ", ")
		// The change may already be pending a restart.
		if configured, err := h.Postgres.Parameters(ctx); err == nil && hasPgaudit(configured["shared_preload_libraries"]) {
			libraries = configured["shared_preload_libraries"]
		}
	}
	return []Item{Parameters{Name: "pgaudit",
		Wants: []Parameter{{Name: "shared_preload_libraries", Value: libraries, OK: hasPgaudit}}}}, nil
}

func postgresServerRules() []Rule {
	off := oneOf("off")
	return []Rule{
		{
			ID: "pg-tls", Title: "TLS 1.2 or later is on, with forward secrecy", Profile: Server,
			Why: "recorded traffic must stay unreadable if a key leaks later", Refs: postgresRefs("6.8"),
			Items: settingsProbe("TLS", "as pgha sets it",
				Parameter{Name: "ssl", OK: oneOf("on")},
				Parameter{Name: "ssl_min_protocol_version", OK: oneOf("tlsv1.2", "tlsv1.3")},
				Parameter{Name: "ssl_ciphers", OK: isStrongCipherList},
				Parameter{Name: "ssl_prefer_server_ciphers", OK: oneOf("on")}),
		},
		{
			ID: "pg-checksums", Title: "Data checksums are enabled", Profile: Server,
			Why: "corruption is detected before the last good backup expires", Refs: postgresRefs("1.3.3"),
			Risk:  "nothing is changed: run pg_checksums --enable on one stopped replica, start it, pgha switchover to it, and pgha reinit every other data node (pgha help checksums)",
			Items: settingsProbe("checksums", "on", Parameter{Name: "data_checksums", OK: oneOf("on")}),
		},
		{
			ID: "pg-safe-settings", Title: "No setting risks corruption or loads untrusted code", Profile: Server,
			Why: "each is a way to lose data or to run code as the server", Refs: postgresRefs("6.2-6"),
			Items: settingsProbe("settings", "PostgreSQL's defaults",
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
			ID: "pg-socket", Title: "Access to the Unix socket is restricted", Profile: Server,
			Why: "otherwise any local user can try to log in", Refs: postgresRefs("2.5"),
			Items: settingsProbe("mode of the socket", "0770 or less",
				Parameter{Name: "unix_socket_permissions", OK: oneOf("0700", "0770", "0750", "0600", "0660")}),
		},
		{
			ID: "pg-data-modes", Title: "The data directory is private to PostgreSQL", Profile: Server,
			Why: "the files contain all data unencrypted", Refs: postgresRefs("1.3", "2.2", "2.4"),
			Risk:  "nothing is changed: the directory's owner could redirect root's chmod with a symlink",
			Items: dataDirModeItems,
		},
		{
			ID: "pg-passfiles", Title: "The postgres account has no password files", Profile: Server,
			Why: "a user who reads such a file can log in with the password", Refs: postgresRefs("2.3"),
			Items: passfileItems,
		},
	}
}

// isStrongCipherList reports whether an OpenSSL cipher list allows only forward secrecy with authenticated encryption.
func isStrongCipherList(list string) bool {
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

// queryCheck returns a check that reports each result row as a violation.
func queryCheck(sql string) func(context.Context, Postgres) ([]string, error) {
	return func(ctx context.Context, p Postgres) ([]string, error) { return flattenRows(p.Query(ctx, "", sql)) }
}

func flattenRows(rows [][]string, err error) ([]string, error) {
	var out []string
	for _, row := range rows {
		out = append(out, strings.Join(row, " "))
	}
	return out, err
}

// allDatabasesCheck is like queryCheck, but runs in every database and names it in each violation.
func allDatabasesCheck(sql string) func(context.Context, Postgres) ([]string, error) {
	return func(ctx context.Context, p Postgres) ([]string, error) {
		databases, err := flattenRows(p.Query(ctx, "", pgsession.DatabasesSQL))
		if err != nil {
			return nil, err
		}
		var violations []string
		for _, database := range databases {
			rows, err := flattenRows(p.Query(ctx, database, sql))
			if err != nil && !pgsession.IsGone(err) {
				return nil, fmt.Errorf("database %s: %w", database, err)
			}
			for _, row := range rows {
				violations = append(violations, row+" in "+database)
			}
		}
		return violations, nil
	}
}
