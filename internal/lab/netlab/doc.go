// Package netlab simulates hosts with Linux namespaces on one machine, for the demo. tests/kit/lab adds faults to it.
//
// A host is a set of network, mount, PID, UTS and IPC namespaces whose PID 1 is this binary, re-executed (see [RunIfInit]). It
// has its own /etc/pgha, /var/lib/pgha, /var/log/pgha, /run, /dev/shm, /proc, /etc/hosts and host name, and shares the rest of
// the file system, including /tmp, with the machine. Hosts are attached to the switch, a bridge in a separate network namespace,
// from which clients also dial. The switch has no route to the machine's network.
//
// Invariants:
//
//   - Namespaces, links and mounts are anonymous and live only as long as a lab process, so they vanish however the owner process
//     dies. The next New removes leftovers (empty mount points).
//   - The machine's own /etc/pgha, /var/lib/pgha and /var/log/pgha are never written. They are created as mount points if
//     missing, and removed with the last lab if empty.
//   - A host that is off does not even answer ARP: packets are dropped silently, as in a cloud network.
//
// The caller owns Options.Dir and must remove it.
package netlab
