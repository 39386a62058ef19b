// Package swim is gossip-based group membership and failure detection, at a constant cost per member. Every member learns
// which members are in the group, which are alive, and the metadata of each.
//
// Use it for service discovery, load balancing and failover in a changing group of 8 to several thousand members. For a
// small fixed group, package heartbeat is simpler and reports more. Members may disagree for a while, so do not use swim
// to decide which node may write: use consensus and fencing tokens.
//
// This code also imports [github.com/coterie-go/coterie/transport] and [github.com/coterie-go/coterie/transport/udp].
// Error checks are omitted:
//
//	first, err := udp.Start(udp.Config{ID: "a", Listen: "127.0.0.1:0"})
//	defer first.Close()
//	a, err := swim.Start(swim.Config{ID: "a", Group: "shop", Transport: first, Meta: []byte("rack 1")})
//	defer a.Close()
//
//	second, err := udp.Start(udp.Config{ID: "b", Listen: "127.0.0.1:0"}) // usually in another process
//	defer second.Close()
//	b, err := swim.Start(swim.Config{ID: "b", Group: "shop", Transport: second})
//	defer b.Close()
//
//	err = b.Join(ctx, transport.At(first.Addr().String())) // the "host:port" of any member
//	for _, m := range b.Members() {
//		fmt.Printf("%s is %v %q\n", m.ID, m.State, m.Meta) // a is alive "rack 1"
//	}
//	err = b.Leave(ctx) // without Leave, the others report b as failed after Close
//
// # Between machines
//
// Config.Group keeps other groups out, but not an attacker. Beyond the loopback, use [github.com/coterie-go/coterie/transport/tcp]
// with TLS, which also protects the other channels of a Mux. The identity is a [transport.Identity] with this member's certificate:
//
//	link, err := tcp.Start(tcp.Config{ID: id, Listen: "10.0.0.7:7946", TLS: identity, AcceptUnknown: true})
//	node, err := swim.Start(swim.Config{ID: id, Group: "shop", Transport: link})
//
// Or use udp with Config.Keys. Package udp cannot see these keys, so it needs Insecure:
//
//	link, err := udp.Start(udp.Config{ID: id, Listen: "10.0.0.7:7946", Insecure: true})
//	node, err := swim.Start(swim.Config{ID: id, Group: "shop", Keys: [][]byte{key}, Transport: link})
//
// If the transport listens on all interfaces, or is a channel of a Mux, set Config.Address to the "host:port" to advertise.
//
// # Tasks
//
//   - Find the live members: [Node.Members] also lists members that failed or left, so compare State with
//     [membership.Alive]. States and events are in [github.com/coterie-go/coterie/membership].
//   - React to changes: range over [Node.Events], which yields one event at a time until Close. An event has a Member and
//     a Kind, such as [membership.EventJoin], [membership.EventFail] or [membership.EventLeave]. [Node.Watch] takes a
//     callback instead.
//   - Join in the background: set Seeds in [Config] instead of calling [Node.Join].
//   - Change this member's metadata: [Node.Update]. For typed metadata see [membership.As].
//   - Send a small message to all members: [Node.Broadcast] and [Node.Receive].
//   - Encrypt packets and rotate keys: Keys in [Config], and [Node.SetKeys]. Other protocols on the same transport stay unencrypted.
//   - Stop retrying a failed member: [Node.Remove].
//   - Run the protocol in the simulator: [NewCore].
//
// # Pods behind one DNS name
//
// Give each pod the seed transport.At("name:7946"), its own IP address in Config.Address, and a Config.Group. On package tcp,
// set TLS and AcceptUnknown. A Node resolves the name with [net.DefaultResolver] if its transport is a [transport.PeerBook], as udp,
// tcp and a Mux channel are. It calls the addresses that no live member advertises. It repeats this after the join, so
// separate groups merge.
//
// In Kubernetes, use a headless Service that lists only ready pods, as it does by default. Suppose that the new pods of a deploy
// cannot reach the old ones. If the name listed them too, they would make each other ready, and the deploy would end all pods that have data.
//
// Such a Service does not list stopping pods either, and these may have the only copy of the data. If it lists no pod, ask a
// second Service with publishNotReadyAddresses; see examples/start/membership. The data is then lost only if no new pod
// reaches an old pod before the last one ends.
//
// Write the whole name with a final dot, as in "peers.default.svc.cluster.local.:7946". With a short name, a failing search domain
// keeps the first pod from starting, and a server that responds with REFUSED passes for a name without pods.
//
// The first pod finds no address, so a bare [Node.Join] would wait forever. Let a pod start alone in that case only:
//
//	func join(ctx context.Context, members *swim.Node) error {
//		for {
//			attempt, cancel := context.WithTimeout(ctx, 5*time.Second)
//			err := members.Join(attempt)
//			cancel()
//			if ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
//				return err
//			}
//			var lookup *net.DNSError
//			if errors.As(err, &lookup) && lookup.IsNotFound {
//				return nil // or first ask the second Service; the search goes on in the background
//			}
//		}
//	}
//
// # Guarantees
//
//   - Completeness: every connected member learns of every crash, within the time given below.
//   - Late messages change nothing. While its process runs, a member goes from alive to suspect to unreachable,
//     dead or left. It comes back only by its own message, with a higher incarnation. A restarted member overrides the
//     records of its earlier process.
//   - A member that restarts with the same ID at another address is back within seconds, whether it had left or crashed.
//   - After a partition, and after any message loss, the member lists converge without an operator. Members give each
//     other up after Config.ForgetAfter, by default a day. A longer partition heals only through a running member of Config.Seeds.
//     If no seed is left, call [Node.Join] with a member of the other side.
//   - Accuracy is only eventual. While messages take longer than the suspicion timeout, healthy members are declared
//     unreachable. They are alive again as soon as their messages arrive.
//   - Metadata of any size reaches a member from its owner or from other members, so one broken link does not block it.
//   - A broadcast arrives at each member at most once, and with high probability. Broadcasts are not ordered.
//     A member that restarts while a broadcast spreads may get it again.
//
// # Fault model
//
// Members may crash, pause, and restart with empty state. Messages may be lost, duplicated, delayed and reordered, and
// links may fail in one direction.
//
// Byzantine members are not tolerated. With Config.Keys, unauthenticated packets are dropped, but a member can still send
// false records about others. A recorded packet can be replayed, which is as harmless as a late packet. Encryption hides
// contents, but not packet sizes or addresses.
//
// A member with a Config.Group learns nothing from a node without that name. A wrong address can still lead its packets to such a
// node. Without Keys or TLS, that node may read the names, addresses and metadata in them.
//
// An ID belongs to one process at a time. Two processes with the same ID keep overriding each other, which
// Metrics.PastLives shows.
//
// # Detection time
//
// P is ProbeInterval, n is the number of members, and the minimum suspicion timeout is T = SuspicionMult * max(1, log10
// n) * P. The local health h of a probing member ranges from 0 (healthy) to 8. In a healthy network a crashed member is
//
//   - first probed after P * e/(e-1) on average, and by each other member within (2n-1) P (twice that while many others
//     are suspected);
//   - suspected one period (1+h) P later;
//   - declared failed after another T if three others confirm the suspicion, and after 6 T if none does;
//   - known as failed to all members about log2(n) * P/5 later, because updates go to 3 members every P/5. Members that
//     missed the update learn it within SyncInterval.
//
// With the defaults and n = 32 the sum is 0.8 + 0.5 + 4.5 + 0.3 s = 6.1 s. The table shows the simulated time until all
// members know, with 6 crashes per row. The last two columns count false positives per member and minute: wrongly
// suspected, and wrongly declared failed.
//
//	loss   median   worst   suspected   declared
//	  0%    5.4 s    5.9 s     0            0
//	 10%    5.7 s    6.5 s     0.12         0
//	 30%    6.6 s   12.6 s     6.5          0
//	 50%   11.8 s   20.6 s     6.5          0
//
// A probe of a healthy member fails if the direct probe, all k = 3 indirect probes, and the fallback probe over a stream
// are lost. At a loss rate of p each way, the probability is q * (1 - (1-p)^4)^k * q, where q = 1 - (1-p)^2. The member
// is then declared failed only if no refutation arrives in time, although members gossip every P/5.
//
// # Load and limits
//
//   - A member sends one probe every P, and acknowledges one on average.
//   - Gossiping one change costs a member 4 * ceil(log10(n+1)) records of about 40 bytes.
//   - Comparing member lists costs one small packet every SyncInterval. The full list (40 n bytes) is sent only if the
//     lists differ.
//   - In each RetryInterval, about 8 members of a group resolve a seed's name. A lookup calls at most 64 new addresses,
//     4 earlier addresses and one known member.
//   - A crashed member is forgotten after about twice ForgetAfter, however often the other members are replaced.
//   - On package tcp, a member that failed or left over a minute ago is dialled less and less often. If it returns and
//     contacts nobody, the retries of RetryInterval find it.
//   - A datagram-only transport supports groups of any size. Member lists are then sent in packets of at most MaxPacket,
//     64 at a time. Metadata that is much larger than that spreads slowly.
//
// # Papers
//
//   - Das, Gupta, Motivala, SWIM: Scalable Weakly-consistent Infection-style Process Group Membership Protocol, 2002
//     (sections cited as "SWIM")
//   - Dadgar, Phillips, Currey, Lifeguard: Local Health Awareness for More Accurate Failure Detection, 2018
//     ("Lifeguard")
//
// The package extends the papers in three ways. Members periodically compare hashes of their member lists. A member that
// learns of a suspicion may probe the suspect out of turn. Partitions heal automatically, because seeds and unreachable
// members are retried at a low rate.
package swim
