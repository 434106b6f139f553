// Package confine starts programs in a sandbox: as another user, without capabilities, new privileges or core dumps, under a
// seccomp filter and, if the kernel has Landlock, with access to their own files only.
//
// A process can apply these restrictions only to itself, and Go cannot apply them all between fork and exec. The current binary
// therefore runs as a shim that applies them and then executes the real program. PID, environment and open files are preserved,
// and the command line becomes the program's own.
//
// Invariants:
//
//   - A restriction that the kernel does not support is skipped and listed in [State.Missing]. If a supported restriction fails,
//     the program is not executed.
//   - The seccomp filter is applied last, immediately before exec.
//   - Any binary that imports this package can act as the shim; its main then never runs.
package confine
