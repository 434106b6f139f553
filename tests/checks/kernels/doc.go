// Package kernels runs the tests of the gate, the bypass, the firewall and the floating address on Debian's own kernels, which may be
// years older than that of the machine.
//
// Each kernel boots in QEMU with an emulated processor, so no hardware virtualization is needed. The guest has no disk and no network
// card. Its initramfs holds the test binaries, the kernel's modules, and this machine's copies of the programs that the tests call.
package kernels
