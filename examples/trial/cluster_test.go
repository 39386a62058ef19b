//go:build linux

package trial_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/examples/trial"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/sim"
)

type condition struct {
	Pid                 int
	Cut, Stressed, Join bool
}

func reportFaults(ctx context.Context, n trial.Node) error {
	n.Faults.Transport(transport.NewNetwork(transport.NetworkConfig{}).Join(n.ID))
	return trial.ServeHTTP(ctx, n, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(condition{os.Getpid(), len(n.Faults.Active()) > 0, debug.SetMemoryLimit(-1) == 1<<20, n.Join})
	}))
}

func TestCluster(t *testing.T) {
	var c trial.Cluster
	defer c.Close()
	ctx := t.Context()
	look := func(i int) (now condition) {
		assert.NoError(t, trial.Until(ctx, func() (err error) { now, err = trial.Status[condition](c.Nodes[i]); return err }))
		return now
	}
	require.NoError(t, cmp.Or(c.Start(ctx, 2), c.Start(ctx, 1)))
	first := []condition{look(0), look(1), look(2)}
	require.True(t, !first[1].Join && first[2].Join)

	require.NoError(t, c.Cut(0))
	require.Equal(t, condition{Pid: first[0].Pid, Cut: true}, look(0))
	require.NoError(t, c.Tell(0, trial.Order{Stress: time.Hour}))
	require.Equal(t, condition{Pid: first[0].Pid, Stressed: true}, look(0))
	require.NoError(t, c.Tell(0, trial.Order{Stress: time.Millisecond}))
	require.Eventually(t, func() bool { return look(0) == first[0] }, time.Minute, time.Millisecond)
	require.ErrorContains(t, c.Tell(0, trial.Order{Faults: sim.Schedule{{Kind: "flood"}}}), "flood")

	require.NoError(t, c.Disturb(ctx, 20*time.Millisecond, func(context.Context) error { return nil }))
	restarted := 0
	for i, before := range first {
		now := look(i)
		if require.False(t, now.Cut || now.Stressed); now != before {
			restarted++
		}
	}
	require.Equal(t, 1, restarted)
	require.ErrorIs(t, c.Disturb(ctx, time.Hour, func(context.Context) error { return trial.ErrBroken }), trial.ErrBroken)
	dir := c.Dir
	c.Close()
	require.NoDirExists(t, dir)
}

func TestMeter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m trial.Meter
		call := func(d time.Duration, err error) { m.Time(func() error { time.Sleep(d); return err }) }
		call(0, nil)
		require.Contains(t, m.String(), "no outage")
		call(time.Second, nil)
		time.Sleep(10 * time.Second)
		time.AfterFunc(time.Second, func() { call(0, io.EOF) }) // within the next outage
		call(3*time.Second, io.EOF)
		require.Regexp(t, `^50.00% of 4 calls.* outages 2, longest 3.00 s, mean time between them 5.00 s, to recovery 2.00 s$`, m.String())
	})
}

func TestTheLossOfOneDirectoryReplacesNoKey(t *testing.T) {
	c := trial.Cluster{Dir: t.TempDir(), Prepare: func([]trial.Node) error { return errors.New("new keys") }}
	defer c.Close()
	require.NoError(t, os.Mkdir(c.Dir+"/b", 0o700))
	require.ErrorContains(t, (&trial.Cluster{Dir: c.Dir, Prepare: c.Prepare}).Start(t.Context(), 2), "new keys")
	require.NoError(t, os.WriteFile(c.Dir+"/b/key.pem", nil, 0o600))
	require.NoError(t, c.Start(t.Context(), 2))
}
