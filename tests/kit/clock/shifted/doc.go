// Package shifted makes time.Now follow the clock of a test host, on amd64. Only test builds import it.
//
// Go reads the clock through a pointer to the kernel's vDSO, without the C library. This package redirects that pointer, which spares the
// tests a second compilation of every package.
package shifted
