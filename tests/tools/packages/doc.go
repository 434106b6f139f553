// Command packages installs the given Debian packages the way pgha does: it creates no PostgreSQL cluster and starts no service
// that would compete with the tests. It needs root only if a package is missing.
package main
