package leaderless

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/merkle"
)

// madeUp is a context of writes that never were, under names that no node has.
func madeUp(key string, first, names int) []byte {
	b := wire.AppendUvarint([]byte{format}, uint64(names))
	for i := range names {
		b = wire.AppendUvarint(wire.AppendString(b, fmt.Sprintf("%0200d", first+i)), 1)
	}
	return encodeContext(key, withoutValues(b))
}

// withoutValues makes a set of a clock.Vector in its encoded form.
func withoutValues(seen []byte) siblings {
	list, err := parseParts(nil, seen, true)
	if err != nil {
		panic(err)
	}
	return list.appendTo(nil)
}

// A client cannot make a key grow without bound by contexts that it makes up, one large one or many.
func TestMadeUpContextsAreBounded(t *testing.T) {
	testsize.Long(t)
	now := time.Unix(5000, 0)
	c, err := NewCore(testCore("a"))
	require.NoError(t, err)
	large := madeUp("k", 0, 10_000)
	require.ErrorIs(t, c.Put(now, 1, "k", nil, large, Quorum{}), ErrTooLarge)
	require.ErrorIs(t, c.Delete(now, 1, "k", large, Quorum{}), ErrTooLarge)
	require.Empty(t, c.items)
	rejected := 0
	for i := range 100 {
		if err := c.Put(now, uint64(i+1), "k", nil, madeUp("k", 1000*i, 1000), Quorum{}); err != nil {
			require.ErrorIs(t, err, ErrSiblings)
			rejected++
		}
	}
	require.NotZero(t, rejected)
	require.Less(t, len(c.items["k"].set), 2*maxContext)
	own := encodeContext("k", c.items["k"].set)
	require.NoError(t, c.Put(now, 1000, "k", []byte("v"), own, Quorum{}), "who has read the key can write it")
}

// A short batch of requests for a long value does not make a node gather gigabytes of responses.
func TestResponsesToOneBatchAreBounded(t *testing.T) {
	testsize.Long(t)
	now := time.Unix(5000, 0)
	cfg := testCore("a")
	cfg.MaxValue = 8 << 20
	c, err := NewCore(cfg)
	require.NoError(t, err)
	var set clock.DVVSet[string]
	set.Write("a", clock.Vector{}, strings.Repeat("v", 4<<20))
	c.Tick(now)
	c.merge("k", nil, encoded(set), 0, nil)
	c.Ready()
	for i := range 5000 {
		c.merge(fmt.Sprint(i), nil, sampleSet(), 0, nil)
	}
	c.updateTrees()
	theirs, err := merkle.New(merkle.Config{})
	require.NoError(t, err)
	x := merkle.NewExchange(theirs, 1)
	root, err := merkle.Answer(c.peer("b").sync.tree, x.Request())
	require.NoError(t, err)
	_, err = x.Receive(root) // now it asks for a list of all
	require.NoError(t, err)
	for _, m := range []message{
		{kind: msgGet, key: "k"}, {kind: msgStore, key: "k", more: true}, {kind: msgSync, value: x.Request()},
	} {
		b := appendHeader(nil, &header{start: 1, echoStart: c.meta.start, serving: true})
		for i := range 3000 {
			m.op = uint64(i + 1)
			b = appendMessage(b, &m)
		}
		require.NoError(t, c.Step(now, "b", b))
		bytes := 0
		for _, e := range c.Ready().Send {
			bytes += len(e.Payload)
		}
		require.Greater(t, bytes, 8<<20)
		require.LessOrEqual(t, bytes, maxResponses+5<<20)
	}
}

// With Sloppy any W nodes that are up do, also if those that would stand in first are down too.
func TestSloppyQuorumOfAnyNodes(t *testing.T) {
	w := quiet(t, 8, func(c *Config) { c.Sloppy, c.Timeout = true, 5*time.Second })
	key := "k"
	var order []coterie.NodeID
	for id := range w.core("a").read.Order(hashring.Hash(key)) {
		order = append(order, id)
	}
	for _, id := range order[:5] {
		w.Crash(id)
	}
	require.NoError(t, w.Run(time.Second))
	w.must(order[5], key, "v", Got{})
	require.Equal(t, "v", texts(w.mustGet(order[6], key, Quorum{}).Values))
}

// What is logged of an error is one line.
func TestInterruptedWriteIsOneLine(t *testing.T) {
	err := written("put", "k", &interruptedError{context.DeadlineExceeded})
	require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.NotContains(t, err.Error(), "\n")
}
