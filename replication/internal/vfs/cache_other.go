//go:build !linux || !(amd64 || arm64 || loong64 || ppc64le || riscv64)

package vfs

// DropCache does nothing, because package syscall has no portable call for it here.
func (osFile) DropCache() {}
