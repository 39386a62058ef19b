// The program opens the journal of a leaderless node or of a saga engine:
//
//	reopen DIR leaderless [NODE...]  prints the number of keys, and makes the nodes the ring
//	reopen DIR saga                  prints the state in which saga 1 ends
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/replication/leaderless"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/txn/saga"
)

func main() {
	journal := must(wal.Open(wal.Config{Dir: os.Args[1]}))
	if os.Args[2] == "saga" {
		finishSaga(journal)
	} else {
		place(journal, os.Args[3:])
	}
	check(journal.Close())
}

func finishSaga(journal coterie.Journal) {
	do := func(context.Context, saga.Call) ([]byte, error) { return nil, nil }
	undo := func(context.Context, saga.Call) error { return nil }
	steps := []saga.Step{{Name: "pay", Do: do, Undo: undo}, {Name: "ship", Do: do}}
	engine := must(saga.Start(saga.Config{Journal: journal, Definitions: []saga.Definition{{Name: "order", Steps: steps}}}))
	_ = engine.Wait(context.Background(), "1") // the status has the outcome
	fmt.Print(must(engine.Status("1")).State)
	check(engine.Close())
}

func place(journal coterie.Journal, nodes []string) {
	core := must(leaderless.NewCore(leaderless.Config{ID: "a", Ring: ring("a"), N: 1, Clock: time.Now, Seed: 1}))
	check(journal.Replay(core.Replay))
	core.Tick(time.Now())
	fmt.Print(core.Status().Keys)
	if len(nodes) > 0 {
		check(core.SetPlacement(time.Now(), leaderless.Placement{Ring: ring(nodes...)}))
	}
	check(journal.Append(core.Ready().Save...))
}

func ring(nodes ...string) *hashring.Table[coterie.NodeID] {
	table := must(hashring.New(hashring.Config[coterie.NodeID]{Partitions: 8}))
	for _, n := range nodes {
		check(table.Add(coterie.NodeID(n)))
	}
	return table
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
