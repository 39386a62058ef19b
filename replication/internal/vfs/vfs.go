// Package vfs is the interface between the log and a file system. It has the few operations that a log needs, each with
// its durability spelled out. So tests can run on a file system in memory that crashes.
package vfs

import "io"

// FS is a file system. Names are paths as of path/filepath. Every method is safe for concurrent use.
//
// Nothing that changes a directory (Create, Rename, Remove) is durable before SyncDir of that directory has returned nil.
type FS interface {
	// MkdirAll makes a directory and its parents. They are durable when it returns, unless their parents are unreadable.
	MkdirAll(dir string) error
	// List names the files of a directory, sorted; directories in it are left out.
	List(dir string) ([]string, error)
	// Create makes an empty file, or empties the one there is, and gives it a size, with room on the disk for it
	// where the system can promise that. It reads as zeros.
	Create(name string, size int64) (File, error)
	// Open opens a file that exists, for reading and writing.
	Open(name string) (File, error)
	// OpenRead opens a file that exists, and needs no permission to write.
	OpenRead(name string) (File, error)
	// Rename gives a file another name, in place of whatever had it.
	Rename(from, to string) error
	// Remove deletes a file.
	Remove(name string) error
	// Hold keeps the blocks of a large file in use beyond Remove, which is then quick. It returns nil for a small file, on a
	// nearly full disk, and where the system cannot do so.
	Hold(name string) Blocks
	// SyncDir makes durable which files the directory holds.
	SyncDir(dir string) error
	// Lock takes a lock that ends with the process or with Close, and makes its file if need be. Where another holder
	// has it the error is ErrLocked.
	Lock(name string) (io.Closer, error)
}

// File is an open file. ReadAt and WriteAt may run beside each other.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Sync makes the written data and the file's size durable. After an error, the state of everything written since
	// the last successful Sync is unknown, even if a later Sync succeeds.
	Sync() error
	// WriteBack starts to move a range to the disk, and waits for the bytes before the range. It makes nothing durable, but
	// leaves little work for Sync. An error counts as an error of Sync.
	WriteBack(offset, length int64) error
	// DropCache makes the next reads of synced bytes come from the disk, where the system can.
	DropCache()
	// Truncate sets the size.
	Truncate(size int64) error
	// Size returns the size in bytes.
	Size() (int64, error)
}

// Blocks is the space of a file on the disk. Call one of its methods, once.
type Blocks interface {
	// Free gives the space back in small steps, so that the syncs of other files can go between them. The removal of the
	// file must be durable, or a crash could bring back a part of it.
	Free()
	// Drop gives up the hold, and leaves the file to the system.
	Drop()
}
