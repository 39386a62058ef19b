//go:build !unix

package main

import "time"

const hasCPUTime = false

func cpuTime() time.Duration { return 0 }
