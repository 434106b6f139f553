// Package confine starts programs with less than they would have: another user,
// no capabilities, no way to gain any, no core dumps, a filter of system calls
// and, where the kernel has landlock, their own files alone.
//
// A process can only take these things from itself, and not all of them between
// fork and exec in Go. So the program is started through this program's own
// image: it takes everything off and then executes the real program in its
// place. Process id, environment and open files stay what the starter has made
// them, and the command line is the program's own as soon as it runs.
//
// Invariants:
//
//   - What the kernel does not have is left out, and named in [State.Missing].
//     What it has and refuses keeps the program from being executed.
//   - The filter is the last thing that is set, and nothing but the execution of
//     the program comes after it.
//   - Every program that imports this package can be that image: it never comes to
//     its main then.
package confine
