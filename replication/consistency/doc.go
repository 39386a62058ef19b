// Package consistency judges whether a recorded history of concurrent operations is linearizable, sequential, causal or
// weaker, and shows why not.
//
// Use it to test a system from the clients' side. In a test, use package consistencytest, which fails the test on a
// violation, and can run a whole service under faults. This package does not prove a protocol correct: it judges runs, one at a time.
//
// Record a history with a [Recorder], then check it against a model:
//
//	var rec consistency.Recorder[consistency.Access[string], consistency.Answer[string]]
//	op := rec.Invoke(client, consistency.Access[string]{Kind: consistency.Read, Key: "x"})
//	rec.Return(op, consistency.Answer[string]{Value: value}) // after the system has answered
//	result, err := consistency.Linearizable(ctx, rec.History(), consistency.KV())
//
// Guarantees:
//
//   - Violated is never a false alarm.
//   - Holds means that the model allows an execution with these responses. A fault that no operation observed stays
//     hidden.
//   - Operations of unknown outcome may have happened at any time after their call, or never.
//
// A search can take exponential time. Every search therefore ends with its context, with the verdict Unknown. The
// package starts no goroutines.
//
// # Which model?
//
//	model                   forbids                                                            source
//	Linearizable            an order of effects other than real time's                         Herlihy and Wing 1990
//	Sequential              an order of effects other than every client's own                  Lamport 1979
//	Causal                  seeing an effect without its causes, or causes in another order    Ahamad et al. 1995
//	CausalConvergence       the same, and orders of writes on which clients never agree        Burckhardt 2014
//	PRAM                    seeing one client's writes in another order than it made them      Lipton and Sandberg 1988
//	ReadYourWrites          a read that misses its own client's earlier write                  Terry et al. 1994
//	MonotonicReads          a read older than the same client's last                           Terry et al. 1994
//	MonotonicWrites         a write seen without its client's earlier ones                     Terry et al. 1994
//	WritesFollowReads       a write seen without what its client had read                      Terry et al. 1994
//	BoundedStaleness        a read more than k versions, or a time, behind                     Aiyer et al. 2005; Golab et al. 2011
//	EventualConvergence     disagreement long after the last write                             Vogels 2009
//	ReadUncommitted         transactions that overwrite each other both ways (G0)              Adya 1999, PL-1
//	ReadCommitted           reads of aborted, intermediate or circular writes (G1)             Adya 1999, PL-2
//	SnapshotIsolation       lost updates, read skew (cycles without two adjacent rw)           Fekete et al. 2005; Cerone and Gotsman 2018
//	Serializable            write skew: any cycle of dependencies (G2-item)                    Adya 1999, PL-3
//	StrongSession...        the same, with every client's order of transactions                Daudjee and Salem 2004
//	StrictSerializable      the same, with real time's                                         Papadimitriou 1979
//	ConflictSerializable    a Schedule whose conflicting steps fit no serial order             Papadimitriou 1979
//	ViewSerializable        a Schedule whose reads and final writes fit no serial order        Papadimitriou 1979
//
// Each model implies the next of its kind: linearizable, sequential, causal, PRAM and the first three session
// guarantees. Causal implies the fourth session guarantee too. The isolation levels of transactions imply each other in
// their order. [ListAppend] and [ReadWrite] name the strongest level that a history allows.
//
// [Linearizable] and [Sequential] take any [Model], the sequential specification of a data type. There are [Register],
// [CASRegister], [KV], [MultiRegister], [Counter], [Set], [Queue], [Mutex], [LeasedMutex] and [Bank]; you may write
// your own. The weaker models are about registers whose writes are unique.
//
// # Other tools
//
//   - [CausalDelivery] judges the delivery order of broadcasts.
//   - [Stream] and [RegisterStream] judge linearizability while a system runs, with bounded memory.
//   - [Shrink], [ShrinkAccesses] and [ShrinkTxns] reduce a violation to the fewest operations that show it.
//   - [Draw] and [DrawTxns] make a page with a picture of the history.
//   - [ReadJSON], [ReadJepsenRegisters], [ReadJepsenTxns], [ReadJepsenMultiRegister], [ReadJepsenMutex] and
//     [ReadPorcupineLog] read published histories.
package consistency
