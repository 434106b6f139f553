// Package deps enforces rules that the compiler cannot: import layering, doc comments on exported names and packages, short
// files, no process exit outside main, no waiting by sleeping, one owner for each fact, no code that reads pgha's own sentences, and
// compatibility with the released version. It contains only tests, which parse every Go file of the module.
package deps
