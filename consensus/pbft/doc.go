// Package pbft is practical Byzantine fault tolerance as a consensus.Core: 3f+1 replicas agree on one log although f of
// them are Byzantine.
//
// Use it where parties that do not trust each other run the replicas, or where a broken or broken-into machine must not
// decide for the others. Where machines only crash, use consensus/raft. It needs 2f+1 replicas instead of 3f+1, one
// round trip instead of 1.5, and no signatures. It is several times as fast.
//
// Four replicas run in one process here, each with its own key. Error checks are omitted.
//
//	shared := pbft.Config{Voters: map[coterie.NodeID]string{}, Keys: map[coterie.NodeID]ed25519.PublicKey{}}
//	private := map[coterie.NodeID]ed25519.PrivateKey{}
//	for _, id := range []coterie.NodeID{"a", "b", "c", "d"} {
//		public, key, err := ed25519.GenerateKey(nil)
//		shared.Voters[id], shared.Keys[id], private[id] = "", public, key // an in-memory network needs no address
//	}
//	network := transport.NewNetwork(transport.NetworkConfig{})
//	nodes := map[coterie.NodeID]*pbft.Node{}
//	for id := range shared.Voters {
//		cfg := shared
//		cfg.ID, cfg.Key, cfg.StateMachine = id, private[id], &counter{}
//		cfg.Transport, cfg.Dir = network.Join(id), filepath.Join(dir, string(id))
//		node, err := pbft.Start(cfg) // Close it when you are done
//		nodes[id] = node
//	}
//	result, err := nodes["b"].Propose(ctx, []byte("42"))
//	sum, err := nodes["c"].Read(ctx, nil)
//
// The counter is your [coterie.StateMachine], with Apply(coterie.Entry) []byte, Query([]byte) ([]byte, error), Snapshot()
// (func(io.Writer) error, error) and Restore(io.Reader) error. The command is in Entry.Command.
//
// On several machines, leave out the Transport. Put the addresses into Voters, and each replica's certificate into [Config].TLS.
//
// [Start] runs a replica as a [Node]. A Node is one replica, which its caller trusts. [Dial] makes a coterie.Replica of
// the whole group, and trusts no single replica: it waits for f+1 equal replies (§4.1).
//
// # Guarantees
//
// These hold while at most f of 3f+1 replicas (or of more) are faulty:
//   - Correct replicas execute the same requests in the same order, each once (§4.5.1, Safety), regardless of the
//     network.
//   - A replica that restarts never contradicts its earlier messages. It saves each of them in its journal before it
//     sends it.
//   - The client of Dial returns only results of executed requests. They are linearizable.
//   - Requests are executed if messages arrive in the end within some bounded time (§4.5.2, Liveness).
//   - A primary that is silent, orders nothing or passes over the requests of one replica is replaced. That happens
//     after Config.ViewTimeout, which doubles until a view lasts.
//   - A replica without a link to the primary commits within two timeouts, because its peers pass its requests on. It has two
//     requests of up to Config.MaxBatchBytes in flight, so commands beyond that load wait longer.
//   - A replica that sends but hears nobody slows the others for five timeouts at most.
//   - A saturated link replaces no primary. While the primary's messages arrive, each timeout is 4 s longer for each MiB of
//     waiting requests, by default up to 12 s. A faulty primary that keeps sending can use that time too.
//
// # Fault model
//
// At most f replicas are Byzantine: they do anything except break ed25519 or SHA-256. The others may crash, restart
// with their journal, be slow or be cut off. Messages may be lost, repeated, delayed and reordered. A disk that loses
// durable records makes its replica faulty, unless the replica starts with Config.Rejoin. Peers that have met a later start of
// that replica drop its votes until it has rejoined. If f+1 peers say so, the replica rejoins by itself.
//
// A faulty replica can propose commands of its own, and can open and end sessions. It can stamp commands with a wrong
// wall clock. The log's clock never goes back, but leases and sessions may then expire early. Replicas do not order
// requests of clients whose clocks are over ten minutes ahead of their own. Thus a faulty replica cannot make the
// requests of all others too old. Sessions (consensus.Session) are for clients that trust their replica.
//
// Three things begin once all replicas have run at one moment. A silent replica delays them.
//   - Entries get their Unique.
//   - Large states get fewer snapshots.
//   - Sessions get only limits that a quorum has had in Config.Driver.
//     They change only while all replicas run.
//
// A replica rejects the journal of another replica or group.
// Other names in Config.Voters, other Keys or another Group make another group.
//
// # Reports of faults
//
// A replica reports only contradictions that signatures prove, so f faulty replicas cannot make it accuse a correct one.
//   - Two different votes of a peer for one step cause a warning, and count in Metrics.DoubleVotes. A replica compares the
//     newest 256 votes of each peer that it has received since its start, alone or in certificates.
//   - More than f faults can fork the history. A certificate or a stable checkpoint that contradicts the replica's own history
//     causes an error in the log, and counts in Metrics.Diverged.
//
// # Replace a lost replica
//
// Replace one replica at a time. Its old process must have ended for good.
//
//  1. Start the replica with its ID, its Key, an empty directory and Config.Rejoin.
//  2. Wait until Metrics.Rejoining is false. That takes up to three times Config.CheckpointInterval batches, which the replica
//     proposes itself. Then clear Config.Rejoin for the next start.
//  3. The replica votes from the next view on, and answers its callers more slowly until then. If its Status names no leader, stop
//     the primary until a write has succeeded under another primary.
//
// During step 2 the replica does not vote, so a quorum of the others must run: 3 in a group of 4, and 5 in a group of 7.
// If they cannot, Config.AcceptJournal in the place of Rejoin lets the replica vote at once, as one of the f faulty replicas.
//
// # Limits and costs
//
// The protocol keeps nothing secret, and the members cannot change while it runs.
// To compare settings and limits, each replica sends each peer one short message a second.
//
// The state machine must be deterministic. The bytes of its snapshots must be deterministic too, or a replica that is
// far behind cannot be brought up to date. It takes a snapshot only if f+1 replicas attest the digest of its content.
// The log between two snapshots is Config.SnapshotBytes, or from half to twice the size of a larger state. It stays in memory.
// A replica replaces a damaged snapshot by filling the log up to the next one, with about Config.SnapshotBytes. Chunks of
// snapshots shrink to the limit of the transport. Batches travel in fragments.
//
// Requests, pre-prepares, prepares, commits, checkpoints, view changes and new views are signed, as in the OSDI
// version. The later version replaces most signatures by authenticators. A [Verifier] checks the signatures before the
// Core sees them, on goroutines of their own.
//
// # Papers
//
// Castro and Liskov, Practical Byzantine Fault Tolerance, OSDI 1999, whose sections are cited as §. Castro and Liskov,
// Practical Byzantine Fault Tolerance and Proactive Recovery, ACM TOCS 20(4), 2002, cited as the TOCS version.
package pbft
