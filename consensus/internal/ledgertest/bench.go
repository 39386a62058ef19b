// Package ledgertest holds the tests that hotstuff and tendermint share. A [Cluster] simulates a group with Byzantine replicas. A
// [Bench] gives one replica the messages of a fixed schedule.
package ledgertest

import (
	"bytes"
	"crypto/ed25519"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/ledger"
)

// Timeout is the Config.Timeout of all tests.
const Timeout = 200 * time.Millisecond

// Protocol makes a replica of the tested protocol.
type Protocol func(ledger.Config) *ledger.Replica

// ID returns the name of the replica with an index: a, b, c and so on.
func ID(i int) coterie.NodeID { return coterie.NodeID(rune('a' + i)) }

// Configs returns the Config of each replica of a group.
func Configs(n int) (configs []ledger.Config) {
	voters, keys := map[coterie.NodeID]string{}, map[coterie.NodeID]ed25519.PublicKey{}
	for i := range n {
		key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(i)}, ed25519.SeedSize))
		voters[ID(i)], keys[ID(i)] = "", key.Public().(ed25519.PublicKey)
		configs = append(configs, ledger.Config{ID: ID(i), Voters: voters, Keys: keys, Key: key, Timeout: Timeout})
	}
	return configs
}

// Command returns a command in the driver's envelope.
func Command(text string) []byte { return append([]byte{1, 0, 0, 0, 0, 0, 0, 0, 0}, text...) }

// Bench runs replica d of a group of four. The test plays a, b and c, which have the indexes 0 to 2.
type Bench struct {
	*ledger.Replica
	Peers   []*ledger.Replica
	Records [][]byte
	Sent    []coterie.Envelope // to the peers
	Events  []any

	tb       testing.TB
	protocol Protocol
	config   ledger.Config
	clock    time.Time
}

// NewBench starts the replica.
func NewBench(tb testing.TB, p Protocol) *Bench {
	tb.Helper()
	configs := Configs(4)
	b := &Bench{tb: tb, protocol: p, config: configs[3], clock: time.Unix(1000, 0)}
	for _, cfg := range configs[:3] {
		b.Peers = append(b.Peers, p(cfg))
	}
	b.Restart()
	return b
}

// Restart starts the replica from its records.
func (b *Bench) Restart() {
	b.Replica = b.protocol(b.config)
	for _, record := range b.Records {
		require.NoError(b.tb, b.Replay(record))
	}
	b.Wait(0)
}

// Wait lets time pass.
func (b *Bench) Wait(d time.Duration) {
	b.clock = b.clock.Add(d)
	b.Tick(b.clock)
	b.Settle()
}

// Settle performs the replica's effects until it sends itself nothing more.
func (b *Bench) Settle() {
	for again := true; again; {
		ready := b.Ready()
		again, b.Records, b.Events = false, append(b.Records, ready.Save...), append(b.Events, ready.Events...)
		for _, e := range ready.Send {
			require.False(b.tb, e.Early, "no message may leave before the records are durable")
			if e.To != b.config.ID {
				b.Sent = append(b.Sent, e)
				continue
			}
			again = true
			require.NoError(b.tb, b.Step(b.clock, e.To, e.Payload))
		}
	}
}

// Deliver checks a message and gives it to the replica.
func (b *Bench) Deliver(m ledger.Message) {
	from := ID(m.Vote.Signature.From)
	require.NoError(b.tb, b.Check(b.clock, from, m.Encode()))
	require.NoError(b.tb, b.Step(b.clock, from, m.Encode()))
	b.Settle()
}

// Votes delivers the votes of some peers.
func (b *Bench) Votes(s ledger.Statement, peers ...int) {
	for _, i := range peers {
		b.Deliver(ledger.Message{Vote: b.Peers[i].Vote(s)})
	}
}

// Certificate returns a statement with the signatures of all three peers.
func (b *Bench) Certificate(s ledger.Statement) ledger.Certificate {
	c := ledger.Certificate{Statement: s}
	for _, p := range b.Peers {
		c.Signatures = append(c.Signatures, p.Vote(s).Signature)
	}
	return c
}

// Requests returns the first request of replica a, with one command.
func (b *Bench) Requests(command string) []*ledger.Request {
	origin := b.protocol(Configs(4)[0])
	origin.Propose(b.clock, 1, Command(command))
	origin.Ready()
	return origin.Gather(ledger.Digest{})
}

// Voted reports whether the replica has sent a vote to a peer.
func (b *Bench) Voted(s ledger.Statement) bool {
	return slices.ContainsFunc(b.Sent, func(e coterie.Envelope) bool {
		m, ok := b.Decode(e.Payload)
		return ok && m.Vote.Statement == s
	})
}
