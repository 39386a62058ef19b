package etcd

import (
	"context"
	"fmt"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/coterie-go/coterie/consensus/kv"
)

// The value of the sequence key is at least the digits of all sequential keys. A transaction chooses larger digits, commits
// only if they are still larger, and raises the value. So the digits grow in the order of the commits.

const (
	// maxSequence keeps the first digit 0. So a rebuild passes by most other keys that end with 16 digits, such as hashes.
	maxSequence = 1<<60 - 1
	// After a conflict, a transaction skips one number for each leadUnit that it has taken so far. So the oldest transaction
	// soon wins. A lead that doubles would let two rivals use up all numbers.
	leadUnit = 10 * time.Microsecond
)

func digits(n uint64) []byte { return fmt.Appendf(nil, "%016x", n) }

// parseDigits returns the number at the end of b, or 0 and false if no sequential key can end like b.
func parseDigits(b []byte) (n uint64, ok bool) {
	end := string(b[max(len(b)-16, 0):])
	if n, err := strconv.ParseUint(end, 16, 64); err == nil && n <= maxSequence && end == string(digits(n)) {
		return n, true
	}
	return 0, false
}

// sequenceGuards hold if the sequence key has a value, and all digits above last are unused.
func (r *Replica) sequenceGuards(last uint64) []*pb.Compare {
	return []*pb.Compare{compareValue(r.sequenceKey, kv.Greater, nil), compareValue(r.sequenceKey, kv.Less, digits(last+1))}
}

// sequenceOf returns the number in a read of the sequence key. It first rebuilds a key that is absent or has no number:
//  1. It creates an absent key with a value that fails all guards.
//  2. It finds the largest digits of all keys.
//  3. It stores these digits if the sequence key is unchanged. In that case no sequential key was written meanwhile.
func (r *Replica) sequenceOf(ctx context.Context, read *pb.RangeResponse) (uint64, error) {
	for {
		k, value := append(read.Kvs, &mvccpb.KeyValue{})[0], []byte("rebuilding")
		if n, ok := parseDigits(k.Value); ok && len(k.Value) == 16 {
			return n, nil
		}
		if k.Version != 0 {
			key, end := r.bounds(kv.Span{})
			all, err := call(ctx, r, repeatable, r.kv.Range, &pb.RangeRequest{Key: key, RangeEnd: end, KeysOnly: true})
			if err != nil {
				return 0, err
			}
			var largest uint64
			for _, k := range all.Kvs {
				n, _ := parseDigits(k.Key)
				largest = max(largest, n)
			}
			value = digits(largest)
		}
		response, err := call(ctx, r, repeatable, r.kv.Txn, &pb.TxnRequest{
			Compare: []*pb.Compare{compare(r.sequenceKey, nil, kv.FieldMod, kv.Equal, k.ModRevision)},
			Success: []*pb.RequestOp{r.putSequence(value), r.getSequence()},
			Failure: []*pb.RequestOp{r.getSequence()},
		})
		if err != nil {
			return 0, err
		}
		read = response.Responses[len(response.Responses)-1].GetResponseRange()
	}
}

func (r *Replica) getSequence() *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: r.sequenceKey}}}
}

func (r *Replica) putSequence(value []byte) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: r.sequenceKey, Value: value}}}
}
