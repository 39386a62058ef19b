package main

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/blockchain"
	"github.com/coterie-go/coterie/transport/sim"
)

const (
	blockInterval = 10 * time.Second
	blockDelay    = time.Second // between the two miners
	openBlocks    = 1000
	attacks       = 400
	confirmations = 3
	hopelessLead  = 15 // the attacker gives up when the other miners lead by so many blocks
)

// runBlockchain prints forks, reorganizations and double spends for miners with several shares of the hash power.
func runBlockchain(w io.Writer, seed uint64) error {
	var rows strings.Builder
	rows.WriteString("share of power\tforked blocks\treorganizations\tdeepest\tdouble spends\tby formula\t\n")
	seeds := rand.New(rand.NewPCG(seed, 0))
	for _, percent := range []int{10, 20, 30, 40, 60} {
		open, err := mineOpenly(seeds.Uint64()|1, percent)
		if err != nil {
			return err
		}
		undone := 0
		for range attacks {
			secret, err := mineSecretly(seeds.Uint64()|1, percent)
			if err != nil {
				return err
			}
			if secret.deepest >= confirmations {
				undone++
			}
		}
		exact, err := blockchain.DoubleSpend(float64(percent)/100, confirmations)
		if err != nil {
			return err
		}
		fmt.Fprintf(&rows, "%d%%\t%d\t%d\t%d\t%.1f%%\t%.1f%%\t\n",
			percent, open.others.Stale(), open.reorganizations, open.deepest, 100*float64(undone)/attacks, 100*exact)
	}
	aligned := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	_, err := fmt.Fprintf(aligned, "Proof of work: one miner against all others, with a block every %v.\n\n%s\n"+
		"Forks and reorganizations: as the others see them in %d blocks, if the miner is honest and %v away.\n"+
		"Double spends: of %d attempts to undo %d confirmations by a secret branch.\n",
		blockInterval, rows.String(), openBlocks, blockDelay, attacks, confirmations)
	return errors.Join(err, aligned.Flush())
}

// miningRace is a world of two nodes: one miner, and all other miners together.
type miningRace struct {
	*sim.World
	miner, others            *blockchain.Core
	reorganizations, deepest int // at the others
}

func newMiningRace(seed uint64, percent int, link sim.Link) (*miningRace, error) {
	world, err := sim.New(sim.Config{Seed: seed, Link: link})
	if err != nil {
		return nil, err
	}
	add := func(id coterie.NodeID, share int, app sim.App) (*blockchain.Core, error) {
		core, err := blockchain.NewCore(blockchain.Config{
			ID: id, Peers: []coterie.NodeID{"miner", "others"}, Genesis: world.Now(), Interval: blockInterval,
			Rule: blockchain.Work{Difficulty: 100}, HashRate: share, Seed: seed,
		})
		if err != nil {
			return nil, err
		}
		return core, world.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) { return core, app }, Check: core.Verify})
	}
	r := &miningRace{World: world}
	if r.miner, err = add("miner", percent, nil); err != nil {
		return nil, err
	}
	r.others, err = add("others", 100-percent, sim.EventFunc(func(_ time.Time, event any) {
		if change, ok := event.(blockchain.Reorganized); ok {
			r.reorganizations, r.deepest = r.reorganizations+1, max(r.deepest, len(change.Undone))
		}
	}))
	return r, err
}

func (r *miningRace) until(done func(miner, others uint64) bool) error {
	return r.RunUntil(func() bool { return done(r.miner.Tip().Height, r.others.Tip().Height) }, 24*time.Hour)
}

func mineOpenly(seed uint64, percent int) (*miningRace, error) {
	r, err := newMiningRace(seed, percent, sim.Link{Latency: sim.Fixed(blockDelay)})
	if err != nil {
		return nil, err
	}
	return r, r.until(func(_, others uint64) bool { return others >= openBlocks })
}

// mineSecretly is one attack. The miner pays when it has one secret block, and publishes its branch when that branch leads.
func mineSecretly(seed uint64, percent int) (*miningRace, error) {
	r, err := newMiningRace(seed, percent, sim.Link{})
	if err != nil {
		return nil, err
	}
	r.Partition([]coterie.NodeID{"miner"})
	r.Pause("others")
	if err := r.until(func(miner, _ uint64) bool { return miner > 0 }); err != nil {
		return nil, err
	}
	r.Resume("others")
	err = r.until(func(miner, others uint64) bool {
		return others >= confirmations && miner > others || others >= miner+hopelessLead
	})
	r.Heal()
	return r, errors.Join(err, r.Run(2*blockInterval))
}
