// Package greeting lets the nodes of a group exchange their identities: the group, the data folder, the version of the
// library, and the settings. Its [Gate] decides from them whether the messages of a peer count. It is for the authors of protocols.
//
// A name is not an identity. The following identities are random and drawn once:
//   - The group's first leader draws the identity of the group. Every node stores it with the data.
//   - A node draws the identity of its folder when the folder is empty. A wiped disk gets another identity.
//   - A node draws an incarnation at each start. The folder lists the newest ones, so that peers recognise an older copy.
//
// Nodes exchange greetings after each start, and again when something in them has changed. A peer that does not answer is
// greeted again, at intervals that double from Config.Retry to 64 times that. [Peers] does this part alone, and decides nothing.
//
// # The states of a peer
//
// Each message names the incarnation of its sender. The Gate keeps a [Verdict] on that incarnation:
//
//	              other settings
//	Unjudged -------------------------> Refused
//	 |    |
//	 |    |    an empty or older folder
//	 |    +---------------------------> Stale
//	 |                                    |
//	 | its first folder,                  | it hears the verdict, saves that
//	 | the known folder,                  | it is lost, and says so
//	 | or a newer proof                   |
//	 v          the protocol's proof      v
//	Open <----------------------------- Recovering
//
// Each new incarnation begins as Unjudged, and its greeting alone decides. So a Refused peer returns with corrected settings, and
// a Stale peer may return on its known folder.
//
// Only the promises of an Open peer count. Suppose that a and b have committed an entry, and b is wiped. With b's vote, c would
// lead without that entry.
//
// # Wiring
//
// A protocol declares a [Policy]: the messages that it takes from a peer in each state. The Example is a whole protocol.
//
//  1. At the first Tick, begin an incarnation. A protocol without earlier releases calls [Folder.Start] in place of [Folder.Resume].
//  2. In Step, give the payloads for which [Is] reports true to [Gate.Step], and emit each Report that has News.
//  3. Pass every other payload through [Unwrap] and [Policy.Admit].
//  4. In Ready, save the Memory that [Gate.Flush] returns, and end with [Gate.Seal].
//
// Steps 1 and 4 have this form:
//
//	// startGate
//	save := c.folder.Resume(source)
//	if save {
//		c.saveFolder()
//	}
//	c.gate.Say(c.folder, lost, settings...) // again whenever an argument changes
//	c.gate.Restore(c.memory)                // the Gate must know the members by now
//
//	// flushGate
//	c.gate.Settle() // only on a node that knows the present members
//	memory, changed := c.gate.Flush(now, &c.out)
//	if changed {
//		c.memory = memory
//		c.saveFolder()
//	}
//
//	// the end of Ready
//	return c.gate.Seal(c.out.Take())
//
// Flush and Seal are two calls, because the record between them must be in the same batch. These protocols depart from the form:
//   - Raft and Paxos choose between Start and [Passing] themselves. They test Folder.Starts, and Paxos also tests Folder.Group.
//   - Broadcast and abd call [Gate.Changed] first. A Settled Memory gives their folder its identity, which the greetings name.
//     Broadcast then needs only [Gate.SendGreetings], as does the Byzantine form of abd, which stores no folders.
//   - The Roster of package part has its own envelope, and so neither a Policy nor Seal. Its comment gives the reasons.
//
// Two parts are optional. A [Record] stores the Folder and the Memory, if the protocol's records have no place for them. A [Backlog]
// keeps the messages that overtake a greeting. Package gated does all four steps around a Core that needs only the zero Policy.
//
// # Recovery of a lost disk
//
// Each protocol has its own proof that a node with a lost disk is up to date again. The Gate carries only the result:
//
//  1. The node reads the verdict in Report.Ours. It saves that it is lost, begins an incarnation, and calls Say.
//  2. Its peers check that it still runs, and judge it as Recovering. Policy.Recovering selects the messages that the proof needs.
//  3. After the proof the node calls [Gate.Prove], and is Open again.
//
// A node that never does so stays Stale.
//
// # Earlier releases
//
// Nodes of release 1 send no greetings. They drop a greeting as a message of a newer format, log the error, and continue.
// Until [Peers.All] reports true, a protocol must write only records, and send only messages, that those nodes can
// read. They cannot read the record of the Folder. Until the protocol may write it, the node calls Say with a [Passing]
// Folder. Then it calls Start, saves the Folder, and calls Say again.
//
// Nodes of release 2 greet, but their messages name no incarnation. The Gate judges these messages by the sender's last greeting.
package greeting
