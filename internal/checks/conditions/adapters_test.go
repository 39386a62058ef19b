package conditions

// adapters are the lines of the table. The tests of internal/checks/tidy read the field name of each adapter from the source.
var adapters = []*adapter{
	&raftAdapter, &paxosAdapter, &epaxosAdapter, &pbftAdapter, &hotstuffAdapter, &tendermintAdapter, &kvAdapter, &mqAdapter,
	&durableRaftAdapter, &durablePaxosAdapter, &embedAdapter, &otAdapter, &bullyAdapter, &ringAdapter,
	&chainAdapter, &backupAdapter, &leaderlessAdapter, &broadcastAdapter, &rumourAdapter, &dgcAdapter, &abdAdapter, &crdtAdapter,
	&merkleAdapter, &cacheAdapter, &fleetAdapter, &sealedAdapter, &streamAdapter,
	&fenceAdapter, &leasedAdapter, &centralizedAdapter,
	&twophaseAdapter, &paxoscommitAdapter, &mvccAdapter, &lockingAdapter, &percolatorAdapter, &sagaAdapter,
	&swimAdapter, &scuttlebuttAdapter, &heartbeatAdapter, &rpcAdapter, &accessAdapter, &dynamicCRDTAdapter,
}

// pick returns the first value if the condition holds, and otherwise the zero value, which selects a default.
func pick[T any](condition bool, value T) (zero T) {
	if condition {
		return value
	}
	return zero
}
