package rpc

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring/balance"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
)

func TestATokenTravelsOnOnlyIfTheHandlerPassesIt(t *testing.T) {
	s := newTestServer(t, ServerConfig{})
	link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
	defer link.Close()
	c := newTestClient(t, ClientConfig{Endpoint: NewEndpoint(link, s), Peer: "a"})
	Handle(s, "token", func(ctx context.Context, how string) (string, error) {
		switch how {
		case "":
			return TokenOf(ctx) + string(VerifiedPeer(ctx)), nil
		case "pass":
			ctx = WithToken(ctx, TokenOf(ctx))
		}
		return Call[string, string](ctx, c, "token", "")
	})
	for how, want := range map[string]string{"": "ann", "pass": "ann", "keep": ""} {
		got, err := Call[string, string](WithToken(t.Context(), "ann"), c, "token", how)
		require.NoError(t, err)
		require.Equal(t, want, got, how)
	}
}

func TestAStoredAnswerGoesToTheSameCallerOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w *wires
		var ran atomic.Int64
		start := func(journal *memory) *Server {
			s := newTestServer(t, ServerConfig{Journal: journal})
			Handle(s, "m", func(ctx context.Context, _ []byte) ([]byte, error) {
				ran.Add(1)
				time.Sleep(time.Second)
				return []byte("private"), ctx.Err()
			})
			w = newWires()
			serveOn(s, w)
			return s
		}
		journal := new(memory)
		s := start(journal)
		session, err := s.table.open(true)
		require.NoError(t, err)
		repeat := func(node coterie.NodeID, token string) string {
			q := request{method: []byte("m"), tag: tag{session, 1, 1}, token: token}
			response, err := newTestClient(t, ClientConfig{ID: node, Dial: w.Dial}).link.call(t.Context(), t.Context(), &q)
			return fmt.Sprint(string(response), CodeOf(err))
		}
		check := func() {
			synctest.Wait()
			require.Equal(t, []string{"forbidden", "forbidden", "forbidden", "privateok"},
				[]string{repeat("a", "bob's token"), repeat("a", ""), repeat("b", "ann's token"), repeat("a", "ann's token")})
			time.Sleep(time.Second) // the journal syncs
		}
		go repeat("a", "ann's token")
		check() // while the call runs
		check()
		s = start(journal.crashed())
		check()
		compacted := new(memory)
		require.NoError(t, compacted.Append(s.table.encodeLocked()))
		start(compacted)
		check()
		require.EqualValues(t, 1, ran.Load())
		require.NotContains(t, string(s.table.encodeLocked()), "token")
	})
}

func TestTheFieldsOfTokensAndCompressionKeepTheirFormat(t *testing.T) {
	testkit.EqualGolden(t, "token.golden", fmt.Appendf(nil, "%x\n%x\n%x\n%x\n%x\n", new(slots).appendChange(nil, 3, "ann"), (&request{slot: 3}).appendHead(nil),
		(&request{id: 1, token: "ann"}).appendHead(nil),
		record{what: recordEnded, tag: tag{9, 1, 1}, caller: sumCaller("a", "ann")}.encode(), hello{settings: settings{features: ownFeatures(true)}}.encode()))
	message := bytes.Repeat([]byte("abc"), 400)
	k, body, err := inflate(testkit.ReadGolden(t, "deflated.golden", deflate(kindMessage, []byte{7}, message)), len(message))
	require.NoError(t, err)
	require.Equal(t, append([]byte{kindMessage, 7}, message...), append([]byte{k}, body...))
}

func TestARejectedCallerIsNoFailureOfTheServer(t *testing.T) {
	balancer, err := balance.NewRoundRobin(balance.Config[coterie.NodeID]{Eject: balance.AfterFailures[coterie.NodeID](1, time.Hour)}, "a")
	require.NoError(t, err)
	for _, rejection := range []error{ErrForbidden, ErrUnauthenticated} {
		picked, err := balancer.Pick("")
		require.NoError(t, err)
		choice{new(member), picked}.done(rejection, false)
		stats, _ := balancer.Stats("a")
		require.Zero(t, stats.Failures)
	}
}

func TestCallsThatShareASlotKeepTheirTokens(t *testing.T) {
	var sent, received lines
	w, s := newWires(), newTestServer(t, ServerConfig{})
	Handle(s, "token", func(ctx context.Context, _ string) (string, error) { return TokenOf(ctx), nil })
	serveOn(s, w)
	c := newTestClient(t, ClientConfig{Dial: w.tap(&sent, &received)})
	twice := func(token string) {
		for range 2 {
			got, err := Call[string, string](WithToken(t.Context(), token), c, "token", "")
			assert.Equal(t, token, got, err)
		}
	}
	var all sync.WaitGroup
	for i := range 600 {
		all.Go(func() { twice(strconv.Itoa(i)) })
	}
	all.Wait()
	for token, copies := range map[string]int{strings.Repeat("a", maxSlotBytes): 1, strings.Repeat("b", maxSlotBytes+1): 2} {
		twice(token)
		require.Equal(t, copies, strings.Count(sent.String(), token))
	}
	for _, body := range [][]byte{nil, {1}, make([]byte, maxSlotBytes+2)} {
		require.ErrorIs(t, new(slots).change(body), errProtocol)
	}
}
