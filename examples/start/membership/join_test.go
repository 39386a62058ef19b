package main

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
)

func TestPodWithSilentSeedsDoesNotStartAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := transport.NewNetwork(transport.NetworkConfig{}).Join("new")
		defer link.Close()
		members, err := swim.Start(swim.Config{ID: "new", Group: "visits", Seeds: []coterie.NodeID{"old"}, Transport: link})
		require.NoError(t, err)
		defer members.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.ErrorIs(t, join(ctx, members, "old"), context.DeadlineExceeded)
	})
}

// deleteAll takes the steps of kubectl delete for all pods at once. It returns a function that waits until they have ended.
func (f *fleet) deleteAll() (wait func()) {
	var stops sync.WaitGroup
	for _, in := range f.servingAt(time.Now()) {
		f.note(&in.stoppedAt)
		stops.Go(func() {
			time.Sleep(5 * time.Second) // preStop
			grace, cancel := context.WithTimeout(f.t.Context(), 20*time.Second)
			defer cancel()
			_ = in.leave(grace) // fails if no successor comes
			f.kill(in)
		})
	}
	return stops.Wait
}

func TestSuccessorsGetTheStateOfDeletedPods(t *testing.T) {
	for _, pods := range []int{1, 3} {
		for _, delay := range []time.Duration{0, 10 * time.Second, 15 * time.Second} {
			t.Run(fmt.Sprint(pods, " after ", delay), func(t *testing.T) {
				withFleet(t, func(t *testing.T, f *fleet) {
					f.launch(pods)
					require.True(t, f.forward(0))
					f.requireAgreement(pods, 1)
					defer f.deleteAll()()
					time.Sleep(delay)
					require.Equal(t, pods, f.launch(pods))
					for _, in := range f.servingAt(time.Now()) {
						count, err := in.count(t.Context())
						require.NoError(t, err)
						require.EqualValues(t, 1, count, "as soon as the pod is ready")
					}
					f.requireAgreement(pods, 1)
				})
			})
		}
	}
}

func TestFirstPodStartsAloneUnlessDNSFails(t *testing.T) {
	for name, test := range map[string]struct {
		fault func(*fleet)
		ready int
	}{
		"the second Service is missing": {func(f *fleet) { f.noAllName.Store(true) }, 1},
		"it lists a pod that has ended": {func(f *fleet) { f.kill(f.create()) }, 1},
		"its lookup fails":              {func(f *fleet) { f.dnsBroken.Store(true) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, func(t *testing.T, f *fleet) {
				test.fault(f)
				require.Equal(t, test.ready, f.launch(1))
			})
		})
	}
}
