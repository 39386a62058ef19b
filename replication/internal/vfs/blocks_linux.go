package vfs

import (
	"os"
	"syscall"
)

// freeStep is how many bytes of a removed file are freed at once. A file system that is mounted with the option discard
// tells the disk of each freed block, and the disk serves no sync meanwhile.
const freeStep = 2 << 20

// Hold opens the file. The system frees no block of an open file.
func (OS) Hold(name string) Blocks {
	// Through a symbolic link, Free would look at a file that Remove does not delete.
	info, err := os.Lstat(name)
	if err != nil || !info.Mode().IsRegular() || info.Size() <= freeStep || !hasRoom(name, info.Size()) {
		return nil
	}
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return nil // Remove frees the blocks itself
	}
	return openBlocks{f, info.Size()}
}

// minRoom is the free space below which no file is held, in bytes.
const minRoom = 1 << 30

// hasRoom reports whether the disk can do without the space of a file for a while. On a nearly full disk the next write may
// need that space, and a log that fails to write stops for good.
func hasRoom(name string, size int64) bool {
	var disk syscall.Statfs_t
	if syscall.Statfs(name, &disk) != nil {
		return false
	}
	return disk.Bavail*uint64(disk.Bsize) >= minRoom+uint64(size)
}

type openBlocks struct {
	f    *os.File
	size int64
}

// Free ignores errors, because the last Close frees whatever is left.
func (b openBlocks) Free() {
	defer b.Drop()
	if !unreachable(b.f) {
		return
	}
	for size := b.size - freeStep; size > 0; size -= freeStep {
		if b.f.Truncate(size) != nil {
			return
		}
	}
}

func (b openBlocks) Drop() { _ = b.f.Close() }

// unreachable reports whether f is the only way to its file.
//
// Suppose that a backup has a hard link to the file, or is still reading it. A truncation would destroy that backup.
func unreachable(f *os.File) bool {
	var stat syscall.Stat_t
	if syscall.Fstat(int(f.Fd()), &stat) != nil || stat.Nlink != 0 {
		return false
	}
	// The system grants a write lease only while no other descriptor or mapping has the file, in any process.
	return setLease(f, syscall.F_WRLCK) && setLease(f, syscall.F_UNLCK)
}

func setLease(f *os.File, kind uintptr) (ok bool) {
	_, _, errno := syscall.Syscall(syscall.SYS_FCNTL, f.Fd(), syscall.F_SETLEASE, kind)
	return errno == 0
}
