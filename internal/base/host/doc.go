// Package host knows the machine: what is installed on it, what it has, and
// who uses its ports.
//
// Everything but what installs and removes only looks. That leaves the machine's own
// settings as they were: what it adds are files of pgha's own.
package host
