// Command system runs a program with the packages of another Debian or Ubuntu release. The Makefile uses it for SYSTEM.
//
//	system SUITE             creates the system, or replaces an outdated one
//	system SUITE COMMAND...  runs a command in it
//
// A system is a copy of the root file system of the booted test hosts, with the release's latest updates. It stays in the cache
// with the packages that commands install. It shares the machine's kernel, network and processes, the temporary directories, the
// repository, Go and the caches, so it does not protect the machine from a test. Both forms need root.
package main
