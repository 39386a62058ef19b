package signed

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
)

// fixed is a driver with one response to all commands.
type fixed struct {
	coterie.Replica
	err error
}

func (f fixed) Propose(context.Context, []byte) ([]byte, error) {
	return reply([]byte("done"), nil), f.err
}

func TestTooLargeNeedsTheWordOfACorrectReplica(t *testing.T) {
	var (
		accepts = Server{Driver: fixed{}, MaxBodyBytes: 100}
		rejects = Server{Driver: fixed{}, MaxBodyBytes: 3}
		// An error of the driver: the transport of this replica is too narrow.
		fails = Server{Driver: fixed{err: coterie.ErrTooLarge}, MaxBodyBytes: 100}
	)
	for name, c := range map[string]struct {
		servers [4]Server
		want    error
	}{
		"all reject":                           {[4]Server{rejects, rejects, rejects, rejects}, coterie.ErrTooLarge},
		"a Byzantine replica accepts":          {[4]Server{accepts, rejects, rejects, rejects}, coterie.ErrTooLarge},
		"a Byzantine replica rejects":          {[4]Server{rejects, accepts, accepts, accepts}, nil},
		"it rejects beside a narrow transport": {[4]Server{rejects, fails, accepts, accepts}, nil},
		"two replicas fail":                    {[4]Server{fails, fails, rejects, rejects}, coterie.ErrTooLarge},
		"three replicas fail":                  {[4]Server{fails, fails, fails, rejects}, coterie.ErrUnknownOutcome},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ask := func(ctx context.Context, to coterie.NodeID, request []byte) ([]byte, error) {
					s := c.servers[to[0]-'a']
					s.Protocol, s.Self = "pbft", Introduction{ID: to, Replicas: 4}
					return s.Request(ctx, request)
				}
				client, err := newClient("pbft", ClientConfig{Nodes: []coterie.NodeID{"a", "b", "c", "d"}, Ask: ask})
				require.NoError(t, err)
				defer client.Close()
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, err = client.Propose(ctx, []byte("four"))
				require.ErrorIs(t, err, c.want)
			})
		})
	}
}

// Clients count equal replies, so replicas of different releases must give the same bytes.
func TestTooLargeReplyIsPinned(t *testing.T) {
	keys := testKeys()
	said, err := Server{Protocol: "pbft", MaxBodyBytes: 3}.Request(t.Context(), Command(keys["a"], OpExecute, 1, []byte("four")))
	require.NoError(t, err)
	require.Equal(t, "\x01pbft: command too large: 4 bytes, Config.MaxCommandBytes leaves a client 3", string(said))
}

func TestClientSendsNoRequestOverTheLimitOfHTTP(t *testing.T) {
	client, err := newClient("pbft", ClientConfig{Addrs: map[coterie.NodeID]string{"a": ""}})
	require.NoError(t, err)
	defer client.Close()
	client.ask = func(context.Context, coterie.NodeID, []byte) ([]byte, error) { return rejection("pbft", errStale), nil }
	_, err = client.Propose(t.Context(), make([]byte, maxBody-RequestBytes))
	require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
	_, err = client.Propose(t.Context(), make([]byte, maxBody-RequestBytes+1))
	require.ErrorIs(t, err, coterie.ErrTooLarge)
}

func TestClientGivesUpACommandThatTheCheckersRefuse(t *testing.T) {
	checker := replica.Methods{CheckCommand: func([]byte) error { return errors.New("unknown verb") }}
	for refusing, want := range map[coterie.NodeID]string{"ab": "", "abc": "unknown verb", "abcd": "unknown verb"} {
		synctest.Test(t, func(t *testing.T) {
			ask := func(ctx context.Context, to coterie.NodeID, request []byte) ([]byte, error) {
				var driver fixed
				if strings.Contains(string(refusing), string(to)) {
					driver.err = checker.Check(request)
				}
				return Server{Self: Introduction{ID: to, Replicas: 4}, Driver: driver}.Request(ctx, request)
			}
			client, err := newClient("pbft", ClientConfig{Nodes: []coterie.NodeID{"a", "b", "c", "d"}, Ask: ask})
			require.NoError(t, err)
			defer client.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err = client.Propose(ctx, nil)
			require.NoError(t, ctx.Err())
			if want == "" {
				require.NoError(t, err)
			} else {
				require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
				require.ErrorContains(t, err, want)
			}
		})
	}
}
