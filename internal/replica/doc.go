// Package replica is the runtime that makes a replica of a Core. Every protocol with a state machine uses it.
//
// A [Machine] holds the application. It finds the optional methods, applies entries in order, and stops at a command of
// a newer format. An [Applier] performs the events of a Core. It takes, restores, sends and removes snapshots, and it
// proposes the ticks and the limits of the application. The same Applier runs on goroutines and in the simulator. It
// rejects the directory of a state machine of another kind or with other [Settings]. A leader stamps entries by a [Clock].
//
// A state machine that has run on the directory before gets its initial state again, so that no entry is applied twice.
//
// An application with a database of its own stores a receipt with each batch of entries. After a restart the Machine skips
// the entries that have a receipt, and the Applier gives the Core stubs in the place of snapshots.
//
// The Applier and the Machine do the I/O and call the application. Their parts hold the state and make the decisions:
//   - The keeper decides when a snapshot begins. Its catalog says when a file is removed. Its offer protects a snapshot that travels.
//   - The ticker decides when the node proposes a tick, its limits or new rules.
//   - The growth, the limitSource and the checkpoints say when the log needs a snapshot.
//   - The batches know which entries a durable application has. They also keep the responses.
//   - The results and the comparison tell whether the state equals the state of the last run, and of a peer.
//   - The audit holds the checksums of the results that the leader has not logged yet.
//   - The watchdog warns when the application does not return from an entry.
//
// A protocol keeps the parts that differ: its entries, its sessions, the header of its snapshots, and its waiting calls.
// It passes them in a [Config], and starts a Node in these steps:
//
//	a, err := replica.New(cfg)
//	h, err := replica.Host(a, core, host.Config{...}) // its Handle passes events to a.Put
//	err = replica.Restore[Installed](a)
//	a.Run()
//
// A simulation sets [Config.Simulator] instead, and only calls Put.
package replica
