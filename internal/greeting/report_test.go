package greeting

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestReporterLogsAFoundPeerOnlyAfterAChange(t *testing.T) {
	var text strings.Builder
	log := slog.New(slog.NewTextHandler(&text, nil))
	var reporter Reporter
	r := Report{Self: "a", Peer: "b", News: true, Greeting: Handshake{Directory: Directory{Incarnations: []ID{1}}}}
	const found = "peer found"
	for _, step := range []struct {
		name   string
		change func()
		want   string // the only line; empty for none
	}{
		{"the first handshake", func() {}, found},
		{"a later handshake", func() {}, ""},
		{"the directory gets its identity", func() { r.Greeting.Disk, r.Greeting.Starts, r.Disk = 7, 1, FirstDisk }, ""},
		{"the group gets its identity", func() { r.Greeting.Group, r.Disk = 9, SameDisk }, found},
		{"a restart", func() { r.Greeting.Incarnations, r.Greeting.Starts = []ID{2, 1}, 2 }, found},
		{"a restart with the same seed", func() { r.Greeting.Starts = 3 }, found},
		{"a forgotten handshake comes again", func() { r.Greeting.serial-- }, found},
		{"a rejection", func() { r.Err = errors.New("other settings") }, "peer refused"},
		{"the rejection ends", func() { r.Err = nil }, found},
		{"a lost disk", func() { r.Disk = OtherDisk }, "peer has lost its disk"},
		{"the disk counts again", func() { r.Disk = SameDisk }, found},
		{"a verdict on this node", func() { r.Ours = OlderDisk }, "this is an older copy"},
		{"another peer", func() { r.Peer, r.Ours = "c", SameDisk }, found},
	} {
		text.Reset()
		r.Greeting.serial++
		step.change()
		reporter.Log(log, r)
		require.Contains(t, text.String(), step.want, step.name)
		require.Equal(t, min(len(step.want), 1), strings.Count(text.String(), "\n"), step.name)
	}
}

func TestPeerIsNewUntilItRestartsOrLosesItsDisk(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	report := func(disk Disk, starts uint64) Report {
		return Report{Peer: "b", Disk: disk, Greeting: Handshake{Directory: Directory{Starts: starts}}}
	}
	for name, end := range map[string]Report{"restart": report(SameDisk, 2), "lost disk": report(OtherDisk, 1)} {
		var reporter Reporter
		reporter.Log(log, report(FirstDisk, 1))
		reporter.Log(log, report(SameDisk, 1))
		require.True(t, reporter.IsNew("b"), name)
		reporter.Log(log, end)
		require.False(t, reporter.IsNew("b"), name)
		reporter.Log(log, report(SameDisk, 1))
		require.False(t, reporter.IsNew("b"), name)
	}
}

func TestReporterForgetsPastMembers(t *testing.T) {
	var reporter Reporter
	for i := range 10 * maxFound {
		reporter.Log(slog.New(slog.DiscardHandler), Report{Peer: coterie.NodeID(fmt.Sprint(i))})
	}
	require.LessOrEqual(t, len(reporter.found), maxFound)
}
