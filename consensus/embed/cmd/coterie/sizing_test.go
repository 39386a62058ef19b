//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
)

func peakMiB(t *testing.T, pid int) (mib int) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	require.NoError(t, err)
	_, line, _ := strings.Cut(string(status), "VmHWM:")
	_, err = fmt.Sscan(line, &mib)
	require.NoError(t, err)
	return mib >> 10
}

// overwrite sends writes to one node of three, and returns the highest peaks of memory and disk in MiB.
func overwrite(t *testing.T, callers, writes, keys, valueBytes int, flags ...string) (memory, disk int) {
	nodes := newNodes(t, "abc", append(flags, "-found")...)
	for _, n := range nodes {
		n.process = true
		defer n.wipe()
	}
	startAll(nodes)
	leader, _ := settled(t, nodes...)
	var all errgroup.Group
	all.SetLimit(callers)
	value := strings.Repeat("x", valueBytes)
	for i := range writes {
		all.Go(func() error {
			if r := leader.call("put", strconv.Itoa(i%keys), value, "-timeout", "1m"); r.code != 0 {
				return errors.New(r.log)
			}
			return nil
		})
		var bytes int64
		files, _ := filepath.Glob(filepath.Join(nodes[i%3].dir, "*", "*"))
		for _, file := range files {
			if info, err := os.Stat(file); err == nil {
				bytes += info.Size()
			}
		}
		disk = max(disk, int(bytes>>20))
	}
	require.NoError(t, all.Wait())
	for _, n := range nodes {
		memory = max(memory, peakMiB(t, n.pid))
	}
	t.Logf("%d keys of %d bytes %v: %d MiB of memory, %d MiB of disk", keys, valueBytes, flags, memory, disk)
	return memory, disk
}

func TestSizingOfABurst(t *testing.T) {
	needTool(t, "sizing")
	memory, _ := overwrite(t, 300, 300, 1, 1_000_000)
	assert.Less(t, memory, 512)
}

// The rule of docs/operations.md, in MiB.
func TestSizingRule(t *testing.T) {
	needTool(t, "sizing")
	for _, c := range []struct{ keys, history, log int }{{10, 8, 8}, {10, 64, 64}, {115, 64, 64}} {
		state := c.keys + c.history
		memory, disk := overwrite(t, 16, 6*16*state, 16*c.keys, 64<<10,
			"-kv-history-bytes", fmt.Sprint(c.history, "MiB"), "-raft-log-bytes", fmt.Sprint(c.log, "MiB"))
		assert.Less(t, memory, 3*(state+c.log)+256)
		assert.Less(t, disk, 4*state+3*c.log)
	}
}
