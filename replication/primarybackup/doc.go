// Package primarybackup keeps copies of a state machine on a primary and its backups. The primary orders the commands
// and sends them to the backups. A view names the primary, and only a master can raise the view's epoch.
//
// Use it where a consensus group exists already, or an operator decides, and many groups of data should each be kept on
// few nodes. To survive k failures it needs k+1 copies: two copies survive the loss of one, where a majority needs
// three. If there is no master take consensus/raft, which needs none. If reads must scale over all copies take
// replication/chain.
//
// This starts a primary and a backup, writes, and fails over. Error checks are omitted.
//
//	func start(network *transport.Network, id coterie.NodeID, cfg primarybackup.Config) *primarybackup.Node {
//		cfg.ID, cfg.Transport, cfg.StateMachine = id, network.Join(id), &ledger{}
//		cfg.Journal, cfg.Snapshots = &host.MemoryJournal{}, &host.MemorySnapshots{}
//		n, err := primarybackup.Start(cfg)
//		return n
//	}
//
//	network := transport.NewNetwork(transport.NetworkConfig{})
//	cfg := primarybackup.Config{Initial: primarybackup.View{Primary: "a", Backups: []coterie.NodeID{"b"}}}
//	a, b := start(network, "a", cfg), start(network, "b", cfg)
//	defer a.Close()
//	defer b.Close()
//	result, err := a.Propose(ctx, []byte("one."))
//
//	second := primarybackup.View{Epoch: 2, Primary: "b", Backups: []coterie.NodeID{"a"}}
//	fmt.Println(b.Install(ctx, second)) // <nil>
//	result, err = b.Propose(ctx, []byte("two."))
//
// The ledger is your [coterie.StateMachine], with Apply(coterie.Entry) []byte, Query([]byte) ([]byte, error), Snapshot()
// (func(io.Writer) error, error) and Restore(io.Reader) error. The command is in Entry.Command. Read(ctx, query) calls Query on
// the primary. The in-memory storage is from package transport/host.
//
// Databases call this leader-follower or streaming replication. Tanenbaum and van Steen (Distributed Systems, §7.5)
// call it a primary-based remote-write protocol.
//
// The example OnDisk of package replication starts a node on a disk and a network.
//
// # Modes and losses at a failover
//
//	Mode        a write is acknowledged when durable on            acknowledged writes lost if the primary dies
//	Sync        the primary and every backup of the view           none, as long as one of them keeps its disk
//	SemiSync    the primary and any View.Acks of its backups       none, as long as all but Acks of the group answer
//	Async       the primary, if no more than Config.Window of      the newest ones, never more than Config.Window
//	            such writes are missing at any backup
//
// The window is counted in records, in bytes and in time. When the oldest acknowledged write that a backup lacks is
// Window.Age old, new writes wait. They wait until every backup has the old write, or until the view excludes the
// backup that lacks it. All lost writes were thus acknowledged within a span of Window.Age.
// Each failover has its own window, so the losses of several failovers add up.
//
// These bounds hold for failovers of this package, and for failovers that a Master accepts without Change.Force. An
// operator who forces a node into office that was not a backup may lose anything.
//
// # Guarantees
//
//   - Every epoch has one primary, and no other node acknowledges a write in it.
//   - In Sync and SemiSync, a deposed primary acknowledges nothing more, whether it knows of its end or not: its
//     backups reject it ([ErrFenced]). In Async it may go on until its window is full. Writes that it acknowledges then
//     are lost, within the bound above.
//   - Sync and SemiSync are linearizable. Read asks backups whether they still obey this primary, in a round that many
//     reads share. It asks so many that every failover needs one of them. No clock is relied on.
//   - In Async, Read asks in the same way. It sees every write that earlier failovers did not lose.
//   - ReadLocal asks no other node. Its response may be stale, by any time.
//   - A Propose whose ctx is cancelled returns coterie.ErrUnknownOutcome. The write may be on some backups, and may be lost in
//     a failover. It becomes visible when all required copies have it, and not before (patroni/patroni#1412 reports a
//     database in which it does).
//   - Commands are not numbered. A command that is proposed again may be applied twice, unless it names the state that
//     it follows, as the transactions of consensus/kv can.
//   - A node whose log has diverged, such as a primary that wrote on alone, goes back to the common point before it
//     follows. If its state machine has applied more than that, it takes a snapshot of the new primary.
//
// # Fault model
//
// Nodes crash at any moment and come back with their journal and snapshots. Messages are lost, repeated, delayed and
// reordered. Nodes are not Byzantine. Failure detectors may be wrong at any time: that costs failovers, not writes.
// While the master does not answer, views stay as they are. Reads and writes then go on unless a node fails.
//
// One node may also come back with an empty disk, or with an older copy of it. Each member that has met a later start of the
// node rejects it, and the node becomes [Outdated]. It counts again when the primary has filled it, and all other backups of the
// view have answered the primary. The backups replace an outdated primary. Without a Master an operator must Install another
// primary. An outdated node leads only if an operator installs it, or if a new view gives it no backups. These checks work from a
// node's first start, also while a member of the view has never run.
//
// No member can recognise a copy that was made during the node's last incarnation. A backup is then filled again, and a primary
// takes its entries back from the backups. If all backups are down, a restarted primary waits for one of them. Propose and Read wait
// too, within their context, once the detector calls the backups dead. The primary warns after a minute, and goes on as soon as a
// learner or an empty backup runs. If the backups are gone for good, [Node.Install] a newer view without them on the primary.
// A view without backups cannot be SemiSync.
//
// Such a copy still loses writes in these cases:
//   - A backup on the copy is promoted before the primary has filled it.
//   - A primary on the copy goes on without its dead backups. It does so in Sync with MinBackups -1, beside a live learner or
//     a wiped backup, and after that Install. A backup that the detector does not call dead has three times
//     Config.FailoverWait to answer first.
//   - The primary's copy was taken before a backup left the view, and that former backup starts together with the primary.
//     The primary takes its response, although it lacks the later writes.
//   - In SemiSync, one backup answers a primary on the copy, and the backups with the newest writes are dead or slow.
//   - In Async, a primary on the copy asks no backup.
//
// A node is rejected if it has data of another group, another Config.Group, or other settings of its state machine. An empty node
// with a Master joins a running group only after it has read the Master's view.
//
// # Views
//
// A view names the backups that count, as the ISR of Kafka or the synchronous standbys of Patroni do. Only these
// backups may be promoted.
//
// The primary takes dead backups out of the view, down to View.MinBackups, and brings them back in when they have
// caught up. Between the proposal of such a change and its response, a write needs the copies that both views require.
//
// A node that sends but hears nothing counts as dead too, if the application has a failure detector. With the default
// Config.FailoverWait, such a backup leaves the view after 5 s, and such a primary is replaced after 10 s.
//
// With two nodes, the node that remains after a failure has every acknowledged write. It acknowledges no more writes
// until the other node is back; MinBackups -1 lets it go on alone.
//
// # Papers
//
//   - Alsberg and Day, "A Principle for Resilient Sharing of Distributed Resources", 1976
//   - Budhiraja, Marzullo, Schneider and Toueg, "The Primary-Backup Approach", 1993
//   - Lin, Yang, Zhang and Zhou, "PacificA: Replication in Log-Based Distributed Storage Systems", MSR-TR-2008-25,
//     whose configuration manager is the [Master] of this package
//   - Lamport, Malkhi and Zhou, "Vertical Paxos and Primary-Backup Replication", 2009
package primarybackup
