// Package embed runs one node of a cluster with keys, queues and locks inside a Go program, from one Config.
//
// Use it for a service that would otherwise need etcd and a broker beside it. It joins [raft], [kv] and [mq] in one directory,
// one log and one port. Use these packages directly for several Raft groups, or for another protocol. The command
// [github.com/coterie-go/coterie/consensus/embed/cmd/coterie] runs a node as a server of its own.
//
// [Start] runs the node. A single node needs only [Config].Dir. A node of a cluster also names its peers. Beyond the
// loopback it needs [Config].TLS, unless you set [Config].Insecure:
//
//	node, err := embed.Start(embed.Config{ID: "a", Peers: peers, Found: true, Dir: "/var/lib/app", TLS: identity})
//	defer node.Shutdown(ctx)
//	go http.ListenAndServe("127.0.0.1:8080", node.Handler())
//
//	// Both happen, or neither.
//	_, err = node.Commit(ctx,
//		kv.Txn{If: []kv.Compare{kv.Absent("order/7")}, Then: []kv.Op{kv.Put{Key: "order/7", Value: order}}},
//		mq.Batch{Publish: []mq.Message{{Topic: "order.placed", Body: order}}})
//
// Every call works on every node. [Dial] gives the same calls to a process without a node, and docs/http.md describes the routes
// for other languages. The packages on top of kv start in one line each. Some of their calls, such as config.Open, fail after 5 s
// without a leader. The peers may start later than that, so first wait until the node is ready:
//
//	for err := node.Ready(ctx); err != nil; err = node.Ready(ctx) {
//		select {
//		case <-time.After(100 * time.Millisecond):
//		case <-ctx.Done():
//			return err
//		case <-node.Done():
//			return err
//		}
//	}
//	locks, err := leased.New(leased.Config{Replica: node.Replica()})
//	live, err := config.Open(ctx, config.Config[Settings]{Client: node.KV(), Name: "settings"})
//	services, err := catalog.New(catalog.Config{Client: node.KV()})
//
// # Forming a cluster
//
// Nodes start in any order. A node with an empty directory asks all nodes in [Config].Peers, and [Node.Ready] tells the result:
//
//	the responses                          the node
//	a cluster lists this node            gets the data of that cluster, as after a lost disk
//	a cluster does not list it           asks to join if Config.Join is set; else it waits for Add
//	a peer is silent, none has data      waits
//	all are empty, with the same Peers   bootstraps a cluster if Config.Found is set on one of them
//
// To grow, start the new nodes with the longer Peers and Join. Then restart the old nodes with the longer Peers, one by one. No
// node leaves a cluster by itself: call [Node.Remove]. A removed node asks to join again only if it starts with an empty directory.
//
// # Restore
//
// A restore needs an empty cluster, but most programs write at their start. So restore into one directory before the program runs:
//  1. Stop all old nodes, and give each node an empty directory.
//  2. Start one node with only its ID, Dir, limits and StateMachine. It opens no port. Restore into it, and call Shutdown. The
//     example of [Node.Restore] shows that.
//  3. Start the program on all nodes as usual, with Join. The empty nodes wait for the restored node, and get its data. Without
//     Join, add them by [Node.Add]. Until they are voters, new writes have only one copy.
//
// # Guarantees
//
// Keys and queues have the guarantees of their packages, and the cluster survives the same faults as raft. Beyond them:
//   - A Commit changes keys and queues in one entry of the log. A backup shows both at one moment.
//   - Empty nodes found no cluster while a node in their Peers has data or is silent.
//
// A node asks only the nodes in its own Peers. So if all of them lose their disks, they found a new cluster. An empty node with a
// port whose Peers name only itself first listens for other members, for a second and two election timeouts. That fails while all
// other members are down or cut off, and after the node was removed. So complete the Peers after the cluster has grown.
//
// # Limits
//
// All keys and messages are in the memory of every node. One command has at most 2 MiB. A transaction whose result would have
// over 3 MiB is rejected with [coterie.ErrTooLarge]. Without [Config].Guard every holder of a certificate may read and write all data.
// [Config].Keys encrypts the directory.
package embed
