package sqladmin

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

// maxNameLen is PostgreSQL's identifier limit in bytes.
const maxNameLen = 63

// newNamePattern allows the characters that need no quoting, plus the hyphen.
var newNamePattern = regexp.MustCompile(`^[a-z][a-z0-9_-]*$`)

// reservedRoles are reserved by pgha or PostgreSQL.
var reservedRoles = []string{"postgres", "replicator", "rewinder", "public", "none", "all"}

// reservedDatabases are PostgreSQL's built-in databases and pg_hba.conf keywords.
var reservedDatabases = []string{"postgres", "template0", "template1", "replication", "all", "sameuser", "samerole", "samegroup"}

// CheckNewRole validates the name of a new role.
func CheckNewRole(name string) error { return checkNewName("user", name, CheckRole) }

// CheckNewDatabase validates the name of a new database.
func CheckNewDatabase(name string) error { return checkNewName("database", name, checkDatabase) }

func checkNewName(kind, name string, check func(string) error) error {
	if err := check(name); err != nil {
		return err
	}
	if !newNamePattern.MatchString(name) {
		return fmt.Errorf("%q is not a valid %s name: use lower-case letters, digits, _ and -, beginning with a letter", name, kind)
	}
	return nil
}

// CheckRole returns an error if name cannot be an application's role. It allows any characters that an existing role may have.
func CheckRole(name string) error {
	switch {
	case slices.Contains(reservedRoles, name), strings.HasPrefix(name, "pg_"), strings.HasPrefix(name, "pgha"):
		return fmt.Errorf("the user name %q is reserved for pgha or PostgreSQL: choose another name", name)
	}
	return checkLength("user", name)
}

func checkDatabase(name string) error {
	if slices.Contains(reservedDatabases, name) || strings.HasPrefix(name, "pg_") {
		return fmt.Errorf("the database name %q is reserved for PostgreSQL: choose another name", name)
	}
	return checkLength("database", name)
}

func checkLength(kind, name string) error {
	switch {
	case name == "":
		return fmt.Errorf("the %s name is empty", kind)
	case len(name) > maxNameLen:
		return fmt.Errorf("the %s name has %d bytes: PostgreSQL allows at most %d", kind, len(name), maxNameLen)
	case strings.ContainsRune(name, 0):
		return fmt.Errorf("the %s name contains a zero byte", kind)
	}
	return nil
}

func quoteIdent(name string) string { return pgx.Identifier{name}.Sanitize() }
