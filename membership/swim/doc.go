// Package swim is group membership at a constant cost for each member. Every member learns which members are in the
// group, which are alive, and the metadata of each.
//
// Use it for groups of 8 to some thousands of members that come and go. It helps to find the servers of a service, to spread
// load over live servers, and to fail over. For a fixed handful of members package heartbeat is simpler and reports more.
// Views of different members may differ for a while. So do not use them to decide which node may write: use consensus
// and fencing tokens.
//
// # Guarantees
//
//   - Completeness: every connected member learns of every crash, within the time given below.
//   - Late messages change nothing. While its process runs, a member goes from alive to suspect to unreachable,
//     dead or left. It comes back only by its own message, with a higher incarnation. A restarted member outdoes the
//     records of its earlier process.
//   - A member that returns under its name at another address is back within seconds, whether it had left or crashed. A
//     seed that does not answer is tried at its first address too, so that its host name is looked up again.
//   - After a partition, and after any loss of messages, views become equal without an operator.
//   - Accuracy is eventual and cannot be more. While messages take longer than suspicions last, healthy members are
//     declared unreachable. They come back as soon as they are heard.
//   - Metadata of any size reaches a member from its owner or from other members, so a cut link does not keep it away.
//   - A broadcast arrives at each member at most once, and with high probability. There is no order.
//
// # Fault model
//
// Members crash, pause, and restart without memory. Messages are lost, repeated, delayed and reordered, and links may
// fail in one direction.
//
// Members are not Byzantine. With Config.Keys packets of strangers are dropped, but a member can send false records of
// others. A recorded packet can be replayed, which is as harmless as a late packet. Keys hide contents, but neither
// sizes nor the addresses of sender and receiver.
//
// An ID belongs to one process at a time. Two processes with the same ID outdo each other forever, which
// Metrics.PastLives shows.
//
// # Detection time
//
// P is ProbeInterval, n is the number of members, and least = SuspicionMult * max(1, log10 n) * P. The local health h
// of the members that probe is 0 if they are well and 8 at worst. In a calm network a crashed member is
//
//   - first probed after P * e/(e-1) on average, and by each other member within (2n-1) P (twice that while many others
//     are doubted);
//   - suspected one period (1+h) P later;
//   - declared failed after least more if three others confirm the suspicion, and after 6 * least if none does;
//   - known as failed to all members about log2(n) * P/5 later, because news goes to 3 members every P/5. Members that
//     missed the news learn it within SyncInterval.
//
// With the defaults and n = 32 the sum is 0.8 + 0.5 + 4.5 + 0.3 s = 6.1 s. The table has the times in the simulator
// until all members know, with 6 crashes for each line. The last two columns count mistakes: how often a minute each
// member was wrongly suspected, and wrongly declared failed.
//
//	loss   median   worst   suspected   declared
//	  0%    5.4 s    5.9 s     0            0
//	 10%    5.7 s    6.5 s     0.12         0
//	 30%    6.6 s   12.6 s     6.5          0
//	 50%   11.8 s   20.6 s     6.5          0
//
// A probe fails by mistake if the direct probe, the probes through all k = 3 helpers, and the probe by the stream are
// all lost. At a loss of p each way, the probability is q * (1 - (1-p)^4)^k * q, where q = 1 - (1-p)^2. A mistake
// becomes a failure if no refutation arrives in time, though each member tells several others each P/5.
//
// # Load and limits
//
//   - A member sends one probe each P and answers one on average.
//   - News of one change costs a member 4 * ceil(log10(n+1)) records of about 40 bytes.
//   - A comparison of views is one small packet each SyncInterval. The view itself (40 n bytes) is sent only if the
//     views differ.
//   - A transport without a stream carries groups of any size. Views then travel in packets of at most MaxPacket, 64 of
//     them at once. Metadata of much more than that takes long.
//
// # Papers
//
//   - Das, Gupta, Motivala, SWIM: Scalable Weakly-consistent Infection-style Process Group Membership Protocol, 2002
//     (sections cited as "SWIM")
//   - Dadgar, Phillips, Currey, Lifeguard: Local Health Awareness for More Accurate Failure Detection, 2018
//     ("Lifeguard")
//
// The package goes beyond the papers in three points. Members compare their views by a hash at intervals. A member that
// hears of a suspicion may probe the suspect out of turn. Partitions heal by themselves, because seeds and unreachable
// members are tried again at a low rate.
package swim
