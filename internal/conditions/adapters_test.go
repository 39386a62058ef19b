package conditions

// adapters are the lines of the table. The tests of internal/tidy read the field name of each adapter from the source.
var adapters = []*adapter{
	&raftAdapter, &paxosAdapter, &epaxosAdapter, &pbftAdapter, &hotstuffAdapter, &tendermintAdapter, &chainAdapter, &backupAdapter,
	&kvAdapter, &mqAdapter, &abdAdapter, &leaderlessAdapter, &broadcastAdapter, &crdtAdapter, &dgcAdapter,
	&centralizedAdapter, &leasedAdapter, &twophaseAdapter, &paxoscommitAdapter, &swimAdapter,
}

// notYet lists the packages for services that have a transport, a journal or a replica, and no adapter.
var notYet = []string{
	"consensus/election/bully", "consensus/election/ring", "lock", "lock/maekawa", "lock/ricart", "lock/suzuki", "lock/tokenring",
	"membership/heartbeat", "membership/scuttlebutt", "replication/broadcast/gossip", "replication/cache", "replication/cache/fleet",
	"replication/merkle", "transport/rpc", "txn/locking", "txn/mvcc", "txn/percolator", "txn/saga",
}

// pick returns the first value if the condition holds, and otherwise the zero value, which selects a default.
func pick[T any](condition bool, value T) (zero T) {
	if condition {
		return value
	}
	return zero
}
