//go:build linux || darwin

package embed

import "syscall"

// freeBytes returns the space that the process may still use on the disk of a directory, or -1.
func freeBytes(dir string) int64 {
	var disk syscall.Statfs_t
	if syscall.Statfs(dir, &disk) != nil {
		return -1
	}
	return int64(disk.Bavail * uint64(disk.Bsize))
}
