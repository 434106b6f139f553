// Package deps enforces rules that the compiler cannot: import layering, doc comments on exported names and packages, short
// files, no process exit outside main, and no waiting by sleeping. It contains only tests, which parse every Go file of the
// module.
package deps
