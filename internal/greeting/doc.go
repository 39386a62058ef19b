// Package greeting lets the nodes of a group exchange their identities: the group, the data directory, the version of the
// library, and the settings. Its [Gate] decides from them whether the messages of a peer count. It is for the authors of protocols.
//
// A name is not an identity. The following identities are random and generated once:
//   - The group's first leader generates the identity of the group. Every node stores it with the data.
//   - A node generates the identity of its directory when the directory is empty. A wiped disk gets another identity.
//   - A node generates an incarnation at each start. The directory lists the newest ones, so that peers recognise an older copy.
//
// Nodes exchange handshakes after each start, and again when something in them has changed. A peer that does not answer gets
// another handshake, at intervals that double from Config.Retry to 64 times that. [Peers] does this part alone, and decides nothing.
//
// # The states of a peer
//
// Each message names the incarnation of its sender. The Gate keeps a [Verdict] on that incarnation:
//
//	              other settings
//	Unjudged -------------------------> Refused
//	 |    |
//	 |    |    an empty or older directory
//	 |    +---------------------------> Stale
//	 |                                    |
//	 | its first directory,                  | it hears the verdict, saves that
//	 | the known directory,                  | it is lost, and says so
//	 | or a newer proof                   |
//	 v          the protocol's proof      v
//	Open <----------------------------- Recovering
//
// Each new incarnation begins as Unjudged, and its handshake alone decides. So a Refused peer returns with corrected settings, and
// a Stale peer may return on its known directory.
//
// Only the promises of an Open peer count. Suppose that a and b have committed an entry, and b is wiped. With b's vote, c would
// lead without that entry.
//
// # Wiring
//
// A protocol declares a [Policy]: the messages that it takes from a peer in each state. The Example is a whole protocol.
//
//  1. At the first Tick, begin an incarnation by [Directory.Start]. At the first start, that gives the directory its identity.
//  2. In Step, give the payloads for which [Is] reports true to [Gate.Step], and emit each Report that has News. A [Reporter] logs these events.
//  3. Pass every other payload through [Unwrap] and [Policy.Admit].
//  4. In Ready, save the Memory that [Gate.Flush] returns, and end with [Gate.Seal].
//
// Steps 1 and 4 have this form:
//
//	// startGate
//	c.directory.Start(source)
//	c.saveDirectory()
//	c.gate.Say(c.directory, lost, settings...) // again whenever an argument changes
//	c.gate.Restore(c.memory)                   // the Gate must know the members by now
//
//	// flushGate
//	memory, changed := c.gate.Flush(now, &c.out)
//	if changed {
//		c.memory = memory
//		c.saveDirectory()
//	}
//
//	// the end of Ready
//	return c.gate.Seal(c.out.Take())
//
// Flush and Seal are two calls, because the record between them must be in the same batch. These protocols depart from the form:
//   - Raft and Paxos choose between Start and [Passing] themselves. They test Directory.Starts, and Paxos also tests Directory.Group.
//   - The Byzantine form of abd stores no directories, and needs only [Gate.SendHandshakes].
//   - The Roster of package part has its own envelope, and so neither a Policy nor Seal. Its comment gives the reasons.
//
// Two parts are optional. A [Record] stores the Directory and the Memory, if the protocol's records have no place for them. A [Backlog]
// keeps the messages that overtake a handshake. Package gated does all four steps around a Core that needs only the zero Policy.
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
// # Upgrades
//
// Each handshake has the [Version] of its sender. A peer whose handshake shows that it is too old is Refused, with a [TooOldError].
package greeting
