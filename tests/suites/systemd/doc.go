// Package systemd tests pgha on Debian hosts booted by systemd, with its installed unit, distribution packages and reboots.
// Package machine provides the hosts.
package systemd
