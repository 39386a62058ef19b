// Package hashicorp runs an unchanged state machine of github.com/hashicorp/raft on a Raft node of this library.
//
// Use it to move a service that exists. [Node.Import] brings its data over, and [Node.Export] takes the data back.
// The page docs/migrating.md has the steps, and maps the calls. For a new service, write a coterie.StateMachine and call [raft.Start].
//
// # Guarantees
//
// The guarantees of package [raft] hold. The FSM is called by these rules:
//   - Calls of Apply, ApplyBatch, Snapshot and Restore never overlap. A BatchingFSM gets only ApplyBatch, with at most 64 commands.
//   - Log.Index grows, with gaps for the entries of the protocol. Log.AppendedAt is equal on all nodes. The FSM owns Log.Data.
//   - Persist runs beside Apply, at most once for each FSMSnapshot. Release follows exactly once, also without a Persist.
//   - Neither Snapshot nor Restore is called before the last FSMSnapshot is released.
//   - At a start the FSM gets the newest snapshot, if there is one, and then the later commands again.
//   - Without a snapshot, the node calls Snapshot before the first command. An FSM that is started again gets that state back.
//
// # Limits
//
//   - Log.Term is 0, Log.Extensions is nil, and Log.Type is always LogCommand.
//   - Only [Node.Apply] returns the response of the FSM. Propose and sessions apply the command, and return an empty result.
//   - The replicas do not compare the responses of the FSM. Only CompareStates finds a replica that differs.
//   - Apply, Barrier and the imports end soon after a leader has lost its quorum. Propose and sessions wait until their context is done.
//   - Read and ReadStale take only an empty query. After they have returned nil, read the FSM directly.
//   - A command has at most raft.Config.MaxCommandBytes, by default 1 MiB.
//   - The sink of Persist has no file that the FSM could open. Its ID is only a name for log lines.
//   - Freeze and Snapshot return coterie.ErrOverloaded while another snapshot is open. An open backup or export also delays a Restore.
//   - Nodes of the two libraries cannot form one cluster.
package hashicorp
