// Package mq has durable queues, topics and logs that run inside a Go service, on one node or on a cluster.
//
// Use it for a job queue or an event log without a separate broker. All messages are in the memory of every replica, and
// every change passes one log. Above about 2 GiB or ten million stored messages, NATS JetStream or Kafka is the better
// choice. The module [github.com/coterie-go/coterie/consensus/mq/jetstream] keeps the [Broker] interface for that move. For
// broadcasts that need no durability, use [github.com/coterie-go/coterie/replication/broadcast/gossip].
// The example Transient runs a broker without a disk, for queues that need not survive a restart.
//
// [New] makes the store of one replica, and [NewClient] uses it. [github.com/coterie-go/coterie/consensus/embed.Start] does
// both for you.
//
//	store, err := mq.New(mq.Config{})
//	node, err := raft.Start(raft.Config{ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Dir: dir, StateMachine: store})
//	broker, err := mq.NewClient(mq.ClientConfig{Replica: mq.Watchable(node, store)})
//	err = broker.Declare(ctx, mq.Queue{Name: "mail", Topics: []string{"order.*.paid"}})
//	err = mq.Publish(ctx, broker, mq.Message{Topic: "order.7.paid", Body: body})
//	worker := mq.Worker{Broker: broker, Queue: "mail", Workers: 8, Timeout: time.Minute, Grace: 20 * time.Second}
//	err = worker.Work(ctx, func(ctx context.Context, d mq.Delivery) error {
//		if err := send(ctx, d.Body); err != nil {
//			// A random delay (jitter) keeps the jobs that have failed together from returning together.
//			return errors.Join(err, mq.RetryAfter(rand.N(time.Second<<min(d.Attempt, 12))))
//		}
//		return nil // acknowledges the message
//	})
//
// A message goes to every [Queue] and [Log] whose topics and [Filter] match. [Work], [Process] and [Worker] consume a queue,
// and [Consume] reads a log in a [Group]. [Request] waits for a response. [Relay] publishes the rows of a SQL outbox. Other
// processes reach the store by [consensus.Serve] and [consensus.Dial], as in examples/scheduler.
//
// Operators have [Client.List], [Client.Peek], [Client.Purge], [Client.Redrive], [Client.Seek] and [Client.DeleteKey]. The
// procedures for a full store and for dead letters are in docs/operations.md.
//
// # Guarantees
//
// The replica decides which faults the store survives. Three raft nodes survive the loss of one node.
//   - A Commit is one log entry. It happens completely or not at all, and it is durable when it returns.
//   - A message stays in its queue until it is acknowledged, dead or expired. A full queue rejects messages and drops none.
//   - A late acknowledgement fails its whole Commit. So a handler may run twice, but its results are published once.
//   - The repeats of a producer are dropped without a time window, also after restarts.
//   - A dead letter moves in the log entry that ends its last attempt.
//   - A full store can be worked off, also by a pipeline, within the limits that [Config] states.
//   - A message that kills its consumers dies alone: see [Queue].MaxTimeouts.
//   - A reader that has missed records gets a [*TruncatedError], also after its log was deleted and declared again.
//   - Only the log's clock decides delays and deadlines. They survive restarts, and they end on an idle log too.
//   - In an InOrder queue a failing message delays only its own key, and keys take turns.
//   - A partition has one owner in a group. A new member moves no more partitions than balance needs.
//   - Waiting consumers add nothing to the log. With [Watchable], one message wakes one consumer at each node that has any.
//
// # Limits and costs
//
// A body has at most 512 KiB, and a batch at most 1 MB. A store has at most 65,536 queues, logs and groups. [Config] bounds
// the bytes of all messages. A waiting message with a short topic takes under 100 bytes beside its body. An ID, a key of its
// own, a delay or a TTL each add up to 100 bytes. Declarations and producers come on top of [Config].MaxBytes. Restore holds the
// old state, the snapshot and the new state in memory. One log entry ends at most 10,000 deadlines, and further entries follow.
//
// No Commit spans two stores. The package speaks no AMQP, MQTT or Kafka protocol.
//
// # Clocks
//
// A leader whose wall clock is ahead ends delays, deliveries and TTLs early. A running replica ignores a large leap for 15
// minutes; see [consensus.Config].Clock. Beyond that, the store cannot tell a leap from an outage. So one pause between two
// log entries brings a deletion by TTL, MaxAge or Lifetime at most 25 hours nearer. The store remembers 64 such pauses.
// An idle store with deadlines writes an entry every 12 hours, so idle time is no such pause.
//
// No consumer gets a message after its TTL, however long the pause was. The message is hidden until its deletion: [Info] counts
// it as delayed, it takes space of [Config].MaxBytes, and Purge removes it. If the leader's wall clock is set back in that
// time, and stays there for about 15 minutes, the pause was a leap. The message then returns for good. Later messages of its key
// may have overtaken it meanwhile.
//
// # Upgrades
//
// The rules of a store are part of its log, so that a stored log replays with the same results. A new store begins with the first
// rules, under which the calls for operators return [errors.ErrUnsupported]. [Store.Upgrade] lists the rules that wait.
//
// The replicas of this library switch to the newest rules by themselves, once all members have been up at the same time. On a
// replica of your own, a client switches a store that was never used. If that store has data, propose the command of
// [Store.Upgrade].
//
// # From one node to three
//
// Restart the first node with Join, and with an address in Voters. Start two raft nodes with Join and empty stores. Then call
// [github.com/coterie-go/coterie/consensus/raft.Node.AddLearner] on the first node, and Promote when a learner has caught up.
// The messages move in a snapshot while the queues stay in use.
//
// # Backups
//
// Package [github.com/coterie-go/coterie/replication/backup] saves a raft node with its store. Restore the backup into a new
// cluster before the first Declare. Messages that were acknowledged after the backup come again. A producer that has
// published since then gets an [*OutOfOrderError]. New records get positions after a gap, so a reader that was ahead of the
// backup misses none of them.
package mq
