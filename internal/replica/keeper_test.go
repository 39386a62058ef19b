package replica

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/snap"
	"github.com/coterie-go/coterie/transport/host"
)

// offering returns a keeper that has written a whole snapshot for a peer, and the function that fires its timers.
func offering(t *testing.T) (k *keeper, wait func()) {
	t.Helper()
	var timers []func()
	k = &keeper{stubs: true, catalog: catalog{remove: func(string) {}}, after: func(_ time.Duration, f func()) { timers = append(timers, f) }}
	k.installed(stubPrefix+"1", 1)
	require.False(t, k.catalog.markReported(stubPrefix+"1"), "a stub is no damage")
	k.unreadable(stubPrefix + "1")
	require.True(t, k.begin(1, false, false))
	require.False(t, k.writesStub(true))
	require.True(t, k.written("whole", 1, nil))
	return k, func() {
		due := timers
		timers = nil
		for _, f := range due {
			f()
		}
	}
}

func TestNoStubReplacesASnapshotThatTravels(t *testing.T) {
	k, wait := offering(t)
	for chunk := range int64(5) {
		k.demand()
		require.False(t, k.begin(2, true, false))
		k.offer.chunkRead(chunk + 1)
		wait()
	}
	k.offer.chunkRead(5) // the peer is stuck
	wait()
	require.True(t, k.begin(2, false, false))
	require.True(t, k.writesStub(false))
}

func TestLongLogEndsTheWaitOnceTheTransferHasBegun(t *testing.T) {
	k, _ := offering(t)
	k.offer.overdue()
	require.False(t, k.begin(2, true, false))
	k.offer.chunkRead(1)
	k.offer.overdue()
	require.True(t, k.begin(2, true, false))
}

func TestRejectedStubIsRepeatedOnlyAfterAPause(t *testing.T) {
	k, wait := offering(t)
	wait()
	require.True(t, k.begin(2, false, false))
	require.True(t, k.written(stubPrefix+"2", 2, nil))
	k.catalog.supersede(stubPrefix + "2")
	require.False(t, k.begin(2, false, false))
	wait()
	require.True(t, k.begin(2, false, false))
}

// The next stub can be written before the rejection of a stub arrives. A restart then needs the receipts behind the old snapshot.
func TestRejectedStubReleasesNoReceipts(t *testing.T) {
	k := &keeper{stubs: true, catalog: catalog{remove: func(string) {}}}
	k.installed("whole", 1)
	k.catalog.add(stubPrefix+"5", 5)
	k.catalog.add(stubPrefix+"9", 9)
	k.catalog.supersede(stubPrefix + "5")
	require.EqualValues(t, 1, k.catalog.released)

	k.catalog.supersede("whole") // the core has taken the second stub
	k.catalog.add(stubPrefix+"12", 12)
	k.catalog.supersede(stubPrefix + "9")
	require.EqualValues(t, 9, k.catalog.released)
}

// A node that joins a Raft cluster whose log began without an identity rejects its snapshots until it knows the members. Its journal then names none.
func TestRejectedFirstStubsReleaseNoReceipts(t *testing.T) {
	k := &keeper{stubs: true, catalog: catalog{remove: func(string) {}}}
	reject := func(name string) {
		k.catalog.reject(name)
		k.catalog.supersede(name)
	}
	k.catalog.add("first", 5)
	k.catalog.add("second", 9)
	reject("first")
	reject("second")
	k.catalog.add("third", 12)
	k.catalog.add("fourth", 15)
	reject("third")
	require.Zero(t, k.catalog.released)

	k.catalog.add("fifth", 20)
	k.catalog.supersede("fourth")
	require.EqualValues(t, 15, k.catalog.released)
	require.Equal(t, []keptFile{{name: "fifth", index: 20}}, k.catalog.files)
}

// The Core answers the error with a new snapshot, which may supersede the file before the reading goroutine goes on.
func TestDamageIsLoggedAlthoughTheFileIsSupersededAtOnce(t *testing.T) {
	var log strings.Builder
	a, err := New(Config{
		Machine: new(Machine), Directory: snap.Directory{Files: new(host.MemorySnapshots)}, Log: slog.New(slog.NewTextHandler(&log, nil)),
		Simulator: &Simulator{After: func(time.Duration, func()) {}},
	})
	require.NoError(t, err)
	a.keeper.installed("gone", 1)
	a.ReadChunk("gone", 0, 1, func(_ []byte, err error) {
		require.Error(t, err)
		a.keeper.catalog.add("new", 2)
		a.Put(func() { a.Supersede("gone") })
	})
	require.Equal(t, 1, strings.Count(log.String(), "damaged or gone"))
}
