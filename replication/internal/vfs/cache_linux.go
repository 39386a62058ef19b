//go:build amd64 || arm64 || loong64 || ppc64le || riscv64

package vfs

import "syscall"

// adviceDontNeed is POSIX_FADV_DONTNEED. Other architectures differ in its value, or in the arguments of the call.
const adviceDontNeed = 4

// DropCache ignores an error, because the reads still work.
func (f osFile) DropCache() {
	_, _, _ = syscall.Syscall6(syscall.SYS_FADVISE64, f.Fd(), 0, 0, adviceDontNeed, 0, 0)
}
