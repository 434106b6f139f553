// Package host inspects the machine's software, resources and ports, and installs packages.
//
// Only the functions that install or remove change the host. They leave its existing settings intact and add only pgha's own files.
package host
