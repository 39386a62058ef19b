package mq

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/testkit"
)

func TestEachReadyMessageWakesOneConsumer(t *testing.T) {
	for script, want := range map[string][]bool{ // whether each consumer is awake at the end
		"wait wait publish":                               {true, false},
		"wait wait publish purge publish":                 {true, true},
		"wait publish publish look look wait":             {true, true},
		"wait wait publish quit":                          {false, true},
		"wait wait publish quit publish":                  {true, true},
		"wait sleep publish wait sleep":                   {true, false},
		"wait publish wait sleep sleep":                   {true, true},
		"wait wait wait publish take publish":             {true, true, false},
		"wait wait wait publish take publish sleep sleep": {true, true, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			d, query := newDirect(Config{}), request{verb: verbTake, take: Take{Queue: "q", Wait: time.Hour}}
			d.declare(named("q"))
			var consumers []consensus.Question
			steps := map[string]func(){
				"wait": func() {
					consumers = append(consumers, d.store.Ask(query.encode()))
					consumers[len(consumers)-1].Look()
				},
				"look":    func() { consumers[0].Look() },
				"quit":    func() { consumers[0].Query() },
				"publish": func() { d.put("q") },
				"take":    func() { d.takeAll("q") },
				"purge":   func() { must(d.Purge(t.Context(), "q")) },
				"sleep":   func() { time.Sleep(noShow * 2 / 3) },
			}
			for step := range strings.FieldsSeq(script) {
				steps[step]()
			}
			awake := make([]bool, len(consumers))
			for i, consumer := range consumers {
				_, awake[i], _ = consumer.Look()
			}
			require.Equal(t, want, awake, script)
		})
	}
}

func TestLongReadAsksItsReplicaAgain(t *testing.T) {
	onOneNode(t, func(c *cluster) {
		c.NoError(c.Declare(c.ctx, Log{Name: "l"}))
		replica := &countedReads{Replica: Watchable(c.node, c.store)}
		c.Empty(must(must(NewClient(ClientConfig{Replica: replica})).Read(c.ctx, Read{Log: "l", Wait: 3 * maxTimeout})))
		c.EqualValues(3, replica.count.Load())
	})
}

func TestWaitingReadsDoNotQueueBeforeApply(t *testing.T) {
	s, err := New(Config{})
	require.NoError(t, err)
	testkit.RequireCrowdWaitsApart(t, &s.mu, func() { (&question{store: s, request: request{verb: verbRead}}).Look() })
}
