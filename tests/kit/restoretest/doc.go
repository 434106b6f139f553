// Package restoretest has the fixtures for the tests of internal/ops/restore: a PostgreSQL with a pgBackRest repository, and fakes.
package restoretest
