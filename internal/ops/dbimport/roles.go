package dbimport

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/internal/pg/sqladmin"
)

// providerRolePattern matches the roles that managed services create.
var providerRolePattern = regexp.MustCompile(`^(rds_(superuser|replication|password|iam|ad|extension|reserved)` +
	`|rds(admin|repladmin|topmgr|proxyadmin|writeforwarduser)|azure_(pg_admin|superuser)|azuresu|(cloudsql|alloydb)[a-z_]*)$`)

func isReserved(role string) bool {
	return providerRolePattern.MatchString(role) || sqladmin.CheckRole(role) != nil
}

// roleState is what an import copies of a role. The table pgha.imported_roles has the state that was copied last, so that a cutover
// applies the source's later changes and keeps the operator's. It outlasts the import, as the roles do.
type roleState struct {
	Login    bool              `json:"login"`
	Options  string            `json:"options"`
	Password string            `json:"password"` // a hash of the verifier; "" if there is none or it is hidden
	Groups   map[string]string `json:"groups"`   // the options of each membership
	Settings map[string]string `json:"settings"`
}

type role struct {
	roleState
	Name     string `json:"name"`
	Used     bool   `json:"used"`     // owns an object or has a privilege in the database
	Powerful bool   `json:"powerful"` // has SUPERUSER, CREATEROLE or REPLICATION, which reach beyond the database
	verifier string
}

const rolesSQL = withSettings + `SELECT json_build_object('name', rolname, 'login', rolcanlogin,
	'options', concat_ws(' ', CASE WHEN rolinherit THEN 'INHERIT' ELSE 'NOINHERIT' END,
		CASE WHEN rolcreatedb THEN 'CREATEDB' ELSE 'NOCREATEDB' END, CASE WHEN rolbypassrls THEN 'BYPASSRLS' ELSE 'NOBYPASSRLS' END,
		'CONNECTION LIMIT ' || rolconnlimit, 'VALID UNTIL ' || quote_literal(rolvaliduntil)),
	'password', coalesce(substring(rolpassword, '^SCRAM-.*'), ''), 'powerful', rolsuper OR rolcreaterole OR rolreplication,
	'used', r.oid = 10 OR r.oid IN (SELECT refobjid FROM pg_shdepend WHERE ` + thisDatabase + ` IN (dbid, objid)),
	'settings', (SELECT json_object_agg(name, value) FROM setting WHERE setrole = r.oid AND setdatabase = 0),
	'groups', (SELECT json_object_agg(name, options) FROM (SELECT pg_get_userbyid(roleid), coalesce(
		' WITH ADMIN ' || bool_or(admin_option) || ', INHERIT ' || bool_or((to_jsonb(a)->>'inherit_option')::bool)
			|| ', SET ' || bool_or((to_jsonb(a)->>'set_option')::bool), CASE WHEN bool_or(admin_option) THEN ' WITH ADMIN OPTION' END, '')
		FROM pg_auth_members a WHERE member = r.oid GROUP BY 1) g(name, options)))
FROM %s r WHERE rolname !~ '^pg_' ORDER BY rolname`

// rolePlan divides the source's roles.
type rolePlan struct {
	all    []role
	added  []role
	copied map[string]roleState // the roles that an import from this server has created
	// existing are the roles of this cluster that have a namesake on the source.
	existing, leftOut, reduced []string
}

func (j *job) sourceServer() string { return net.JoinHostPort(j.Source.Host, j.Source.Port) }

func (j *job) planRoles(ctx context.Context) (p rolePlan, err error) {
	p.all, err = column[role](ctx, j.src, fmt.Sprintf(rolesSQL, "pg_authid"))
	if sqlState(err) != "" { // managed services hide the passwords
		p.all, err = column[role](ctx, j.src, fmt.Sprintf(rolesSQL, "pg_roles"))
	}
	if err != nil {
		return p, fmt.Errorf("read the source's roles: %w", err)
	}
	p.copied, err = j.readCopiedRoles(ctx)
	if err != nil {
		return p, err
	}
	present, err := column[string](ctx, j.control, "SELECT rolname FROM pg_roles")
	for i := range p.all {
		r := &p.all[i]
		r.verifier = r.Password
		if r.verifier != "" {
			r.Password = fmt.Sprintf("%x", sha256.Sum256([]byte(r.verifier)))
		}
		_, copied := p.copied[r.Name]
		switch exists := slices.Contains(present, r.Name); {
		case copied:
		case exists && isReserved(r.Name):
		case exists:
			p.existing = append(p.existing, r.Name)
		case isReserved(r.Name):
			p.leftOut = append(p.leftOut, r.Name)
			if r.Used { // as a group, so that the dump can name it
				p.added = append(p.added, role{Name: r.Name})
			}
		default:
			p.added = append(p.added, *r)
			if r.Powerful {
				p.reduced = append(p.reduced, r.Name)
			}
		}
	}
	return p, err
}

func (j *job) readCopiedRoles(ctx context.Context) (map[string]roleState, error) {
	if exists, err := value[bool](ctx, j.control, "SELECT to_regclass('pgha.imported_roles') IS NOT NULL"); !exists {
		return map[string]roleState{}, err
	}
	return value[map[string]roleState](ctx, j.control, `SELECT coalesce(json_object_agg(name, state), '{}')
		FROM pgha.imported_roles JOIN pg_roles r ON r.oid = role AND rolname = name WHERE source = $1`, j.sourceServer())
}

// copyRoles creates the new roles, and applies the source's changes to those that an import has created. It uses one transaction.
func (j *job) copyRoles(ctx context.Context) error {
	p, err := j.planRoles(ctx)
	if err != nil {
		return err
	}
	a, _, err := j.readAccess(ctx)
	if err != nil {
		return err
	}
	err = pgx.BeginFunc(ctx, j.control, func(tx pgx.Tx) error {
		if err := execute(ctx, tx.Conn(), createStateSQL); err != nil {
			return err
		}
		known := maps.Clone(p.copied)
		for _, r := range p.added {
			if err := execute(ctx, tx.Conn(), "CREATE ROLE "+ident(r.Name)); err != nil {
				return err
			}
			if !isReserved(r.Name) {
				p.copied[r.Name] = roleState{}
			}
		}
		for _, r := range p.all {
			maps.DeleteFunc(r.Settings, func(name, value string) bool { return !a.keeps(r.Name, setting{name, value}) })
			_, isKnown := known[r.Name]
			delete(known, r.Name)
			if err := j.copyRole(ctx, tx, p, r, isKnown); err != nil {
				return fmt.Errorf("%s: %w", r.Name, err)
			}
		}
		return j.withdrawRoles(ctx, tx, known)
	})
	if err != nil {
		return fmt.Errorf("copy the roles: %w", err)
	}
	return nil
}

// copyRole brings one role up to date. Changes of a role that was copied before are reported.
func (j *job) copyRole(ctx context.Context, tx pgx.Tx, p rolePlan, r role, report bool) error {
	if isReserved(r.Name) {
		return nil
	}
	before, copied := p.copied[r.Name]
	script, changes := j.membershipChanges(ctx, p, r, before.Groups)
	if !copied {
		return execute(ctx, tx.Conn(), script...)
	}
	alter := "ALTER ROLE " + ident(r.Name) + " "
	change := func(differs bool, sql, text string) {
		if differs {
			script = append(script, sql)
			changes = append(changes, text)
		}
	}
	change(r.Login && !before.Login, alter+"LOGIN", "it may log in")
	change(!r.Login && before.Login, alter+"NOLOGIN", "it may no longer log in (if that only served to stop the application: "+alter+"LOGIN)")
	change(r.Options != before.Options, alter+r.Options, "it has "+r.Options)
	change(r.Password != before.Password, alter+"PASSWORD "+literal(r.verifier), "its password has changed") // '' sets no password
	for _, name := range differences(before.Settings, r.Settings) {
		change(true, alter+"RESET "+ident(name), "its setting "+name+" has changed")
	}
	if err := execute(ctx, tx.Conn(), script...); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(r.Settings)) {
		if value, had := before.Settings[name]; !had || value != r.Settings[name] {
			j.applySetting(ctx, tx, "ROLE "+ident(r.Name), setting{name, r.Settings[name]})
		}
	}
	if report && len(changes) > 0 {
		j.note("role %s has changed on the source, and now here: %s", r.Name, strings.Join(changes, "; "))
	}
	_, err := tx.Exec(ctx, `INSERT INTO pgha.imported_roles SELECT $1, $2::text, oid, $3 FROM pg_roles WHERE rolname = $2::text
		ON CONFLICT (source, name) DO UPDATE SET role = excluded.role, state = excluded.state`, j.sourceServer(), r.Name, r.roleState)
	return err
}

// membershipChanges returns the statements that give r its memberships in imported groups, and end the others. before is nil for a
// role that the import has not created: its present memberships then stand for the earlier ones.
func (j *job) membershipChanges(ctx context.Context, p rolePlan, r role, before map[string]string) (script, changes []string) {
	// After an error, the transaction fails at its next statement.
	here, _ := column[string](ctx, j.control, "SELECT pg_get_userbyid(roleid) FROM pg_auth_members WHERE pg_get_userbyid(member) = $1", r.Name)
	_, copied := p.copied[r.Name]
	for _, group := range here {
		_, wasMember := before[group]
		_, imported := p.copied[group]
		options, isMember := r.Groups[group]
		followsSource := wasMember || imported && !copied
		if followsSource && (!isMember || wasMember && options != before[group]) {
			script = append(script, "REVOKE "+ident(group)+" FROM "+ident(r.Name))
			changes = append(changes, "its membership in "+group+" has ended")
		}
	}
	for _, group := range slices.Sorted(maps.Keys(r.Groups)) {
		options, wasMember := before[group]
		_, imported := p.copied[group]
		switch sql := "GRANT " + ident(group) + " TO " + ident(r.Name) + r.Groups[group]; {
		case wasMember && options == r.Groups[group], !wasMember && slices.Contains(here, group):
		case imported:
			script = append(script, sql)
			changes = append(changes, "it is a member of "+group)
		case !providerRolePattern.MatchString(group):
			j.note("left out, because it could give access to the rest of this cluster: %s", sql)
		}
	}
	if !copied && len(changes) > 0 {
		j.note("role %s, as on the source: %s", r.Name, strings.Join(changes, "; "))
	}
	return script, changes
}

// withdrawRoles drops the imported roles that the source has dropped. One that has privileges or objects here only loses its login.
func (j *job) withdrawRoles(ctx context.Context, tx pgx.Tx, gone map[string]roleState) error {
	for _, name := range slices.Sorted(maps.Keys(gone)) {
		outcome := "is dropped here too"
		if pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error { return execute(ctx, tx.Conn(), "DROP ROLE "+ident(name)) }) != nil {
			outcome = "can no longer log in here"
			if err := execute(ctx, tx.Conn(), "ALTER ROLE "+ident(name)+" NOLOGIN"); err != nil {
				return err
			}
		}
		j.note("role %s was dropped on the source, and %s", name, outcome)
		if _, err := tx.Exec(ctx, "DELETE FROM pgha.imported_roles WHERE source = $1 AND name = $2", j.sourceServer(), name); err != nil {
			return err
		}
	}
	return nil
}
