package conditions

// adapters are the lines of the table. The tests of internal/tidy read the field name of each adapter from the source.
var adapters = []*adapter{
	&raftAdapter, &paxosAdapter, &epaxosAdapter, &pbftAdapter, &hotstuffAdapter, &tendermintAdapter, &kvAdapter, &mqAdapter,
	&bullyAdapter, &ringAdapter,
	&chainAdapter, &backupAdapter, &leaderlessAdapter, &broadcastAdapter, &rumourAdapter, &dgcAdapter, &abdAdapter, &crdtAdapter,
	&leasedAdapter, &centralizedAdapter,
	&twophaseAdapter, &paxoscommitAdapter, &mvccAdapter, &lockingAdapter,
	&swimAdapter, &scuttlebuttAdapter,
}

// notYet lists the packages for services that take a transport, a journal or a replica, and have no adapter.
var notYet = []string{
	"lock", "membership/heartbeat", "replication/cache", "replication/cache/fleet", "replication/merkle", "transport/rpc",
	"txn/percolator", "txn/saga",
}

// pick returns the first value if the condition holds, and otherwise the zero value, which selects a default.
func pick[T any](condition bool, value T) (zero T) {
	if condition {
		return value
	}
	return zero
}
