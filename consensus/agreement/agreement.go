// For study: package agreement has three classic protocols by which nodes decide one value, once. For a service use
// consensus/raft, or consensus/pbft if nodes may be Byzantine.
//
// Each protocol is a [coterie.Core] for transport/sim, and emits the event [Decided]. Of n nodes f may be faulty:
//
//	             network       faults     nodes   rounds      messages
//	BenOr        asynchronous  crash      n > 2f  by chance   2n² a round
//	BenOr        asynchronous  Byzantine  n > 5f  by chance   2n² a round
//	OM           synchronous   Byzantine  n > 3f  f+1         about n^(f+1)
//	DolevStrong  synchronous   Byzantine  n > f   f+1         at most 2n², signed
//
// # Guarantees
//
//   - All correct nodes decide the same value.
//   - In [BenOr] that value is the input of a node. If all correct nodes have the same input, they decide that input.
//   - In [OM] and [DolevStrong] that value is the sender's value, if the sender is correct.
//   - A node saves each message before it sends it. After a restart it continues, and emits the same decision again.
//
// # Limits
//
// OM and DolevStrong need equal clocks, and a message must arrive within its round. They repeat each message four times a round.
// A node that is down or cut off for a round counts as faulty. BenOr needs no clocks, but its expected rounds can grow
// exponentially with n. BenOr and OM need a transport that authenticates the senders, and that carries no other run.
//
// # Papers
//
//   - Ben-Or, Another Advantage of Free Choice, 1983.
//   - Lamport, Shostak and Pease, The Byzantine Generals Problem, 1982.
//   - For the protocol of Dolev and Strong: https://decentralizedthoughts.github.io/2019-12-22-dolev-strong/
//
//nolint:revive,godoclint,staticcheck // the comment must begin with the warning, not with the name
package agreement

import (
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/keyring"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
)

// Decided is an event: the node has decided. It comes once in an incarnation.
type Decided struct {
	Value []byte // in BenOr one byte, 0 or 1; nobody may change it
	Round int    // the round of the decision, from 1
}

// format begins each message and record.
const format = 1

// parse checks the format byte, and calls read for the rest.
func parse(data []byte, read func(*wire.Reader)) error {
	r := wire.NewReader(data)
	if _, err := r.Format(format, "agreement message"); err != nil {
		return err
	}
	read(&r)
	if err := r.Done(); err != nil {
		return fmt.Errorf("agreement: %w", err)
	}
	return nil
}

// members are the sorted nodes. A message names a node by its index.
type members []coterie.NodeID

func (m members) find(id coterie.NodeID) (int, error) {
	i, found := slices.BinarySearch(m, id)
	if !found {
		return 0, fmt.Errorf("agreement: %q is not among the Nodes", id)
	}
	return i, nil
}

// validate checks a group that needs more than factor times faulty nodes.
func (m members) validate(self coterie.NodeID, faulty, factor int) error {
	v := valid.New("agreement: Config.")
	v.Require(len(m) <= keyring.MaxReplicas, "Nodes has %d nodes, over %d", len(m), keyring.MaxReplicas)
	v.Require(len(slices.Compact(slices.Clone(m))) == len(m), "Nodes names a node twice")
	v.Require(slices.Contains(m, self), "ID %q is not among the Nodes", self)
	v.Require(faulty >= 0 && faulty <= (len(m)-1)/factor,
		"Faulty is %d, but %d nodes tolerate 0 to %d", faulty, len(m), (len(m)-1)/factor)
	return v.Err()
}
