// Package systemd installs and controls pgha's unit, implements the service side of sd_notify, and keeps the distribution's
// PostgreSQL, Patroni, HAProxy and etcd units from competing with pgha.
//
// It uses D-Bus, preferably over systemd's private socket, which needs no D-Bus daemon and stays available until the end of a
// shutdown. On a host not booted with systemd, functions that need it return [ErrNoSystemd] and the others do nothing.
//
// Invariant: [Quiesce] records its changes on disk before making any, so [Restore] can undo an interrupted Quiesce.
package systemd
