// Package major tests PostgreSQL major upgrades and their rollback under writes. No Debian release ships both versions, so the
// tests build and cache a root file system that has both.
package major
