package main

import (
	"io/fs"
	"syscall"
	"time"
)

// changed returns the time of the last change. Unlike ModTime, no program can set it.
func changed(info fs.FileInfo) time.Time { return time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix()) }
