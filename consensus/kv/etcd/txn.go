package etcd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/coterie-go/coterie/consensus/kv"
)

// Txn implements [kv.Backend].
//
// Some parts of a transaction rest on an earlier read: the digits of sequential keys, and the conditions that etcd lacks. Guards
// confirm these reads. They are the conditions of an outer transaction, which does nothing if one of them fails.
func (r *Replica) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	var sequence uint64
	sequential := slices.ContainsFunc(slices.Concat(t.Then, t.Else), isSequential)
	if sequential { // two such transactions of one process would only conflict
		select {
		case sequence = <-r.sequence:
			defer func() { r.sequence <- sequence }()
		case <-ctx.Done():
			return kv.TxnResult{}, ctx.Err()
		}
	}
	for began, last := time.Now(), sequence; ; r.conflicts.Add(1) {
		request, guards, err := r.txnRequest(ctx, t, last)
		if err != nil {
			return kv.TxnResult{}, err
		}
		if sequential {
			guards = append(guards, r.sequenceGuards(last)...)
		}
		sent := r.guarded(request, guards)
		response, err := call(ctx, r, writes, r.kv.Txn, sent)
		if err != nil {
			return kv.TxnResult{}, err
		}
		revision := response.Header.Revision
		if sent != request && !response.Succeeded { // a guard has failed
			if sequential {
				stored, err := r.sequenceOf(ctx, response.Responses[0].GetResponseRange())
				if err != nil {
					return kv.TxnResult{}, err
				}
				last = stored + uint64(time.Since(began)/leadUnit)
			}
			continue
		}
		if sent != request {
			response = response.Responses[0].GetResponseTxn()
		}
		done, acts := t.Else, request.Failure
		if response.Succeeded {
			done, acts = t.Then, request.Success
		}
		if len(acts) > len(done) {
			sequence = last + uint64(len(done))
		}
		return kv.TxnResult{Revision: uint64(revision), Succeeded: response.Succeeded, Results: r.results(done, acts, response)}, nil
	}
}

func isSequential(op kv.Op) bool {
	put, _ := op.(kv.Put)
	return put.Sequential
}

// guarded wraps a request that has guards. It also wraps a request that writes nothing: etcd would answer that without its log,
// and from a stale server if it has no acts.
func (r *Replica) guarded(request *pb.TxnRequest, guards []*pb.Compare) *pb.TxnRequest {
	changes := func(op *pb.RequestOp) bool { return op.GetRequestRange() == nil }
	if len(guards) == 0 && slices.ContainsFunc(slices.Concat(request.Success, request.Failure), changes) {
		return request
	}
	return &pb.TxnRequest{
		Compare: guards,
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: request}}},
		Failure: []*pb.RequestOp{r.getSequence()},
	}
}

func (r *Replica) txnRequest(ctx context.Context, t kv.Txn, last uint64) (request *pb.TxnRequest, guards []*pb.Compare, err error) {
	request = &pb.TxnRequest{}
	if request.Success, err = r.acts(t.Then, last); err != nil {
		return nil, nil, err
	}
	if request.Failure, err = r.acts(t.Else, last); err != nil {
		return nil, nil, err
	}
	for _, c := range t.If {
		if native := r.native(c); native != nil {
			request.Compare = append(request.Compare, native)
			continue
		}
		holds, more, err := r.decide(ctx, c)
		if err != nil {
			return nil, nil, err
		}
		if guards = append(guards, more...); !holds {
			request.Compare = append(request.Compare, compare(r.sequenceKey, nil, kv.FieldVersion, kv.Less, 0)) // never true
		}
	}
	return request, guards, nil
}

// acts translates one branch. Its sequential keys get the digits after last. A branch with such a key ends with a write of the
// sequence key.
func (r *Replica) acts(ops []kv.Op, last uint64) (acts []*pb.RequestOp, _ error) {
	for i, op := range ops {
		var act pb.RequestOp
		switch op := op.(type) {
		case kv.Put:
			key := []byte(r.keys + op.Key)
			if op.Sequential {
				key = append(key, digits(last+1+uint64(i))...)
			}
			act.Request = &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: op.Value, Lease: int64(op.Lease)}}
		case kv.Delete:
			key, end := r.bounds(op.Span)
			act.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key, RangeEnd: end}}
		case kv.Get:
			act.Request = &pb.RequestOp_RequestRange{RequestRange: r.rangeRequest(op)}
		default:
			return nil, fmt.Errorf("etcd: %T: %w", op, errors.ErrUnsupported)
		}
		acts = append(acts, &act)
	}
	if slices.ContainsFunc(ops, isSequential) {
		if last += uint64(len(ops)); last > maxSequence {
			return nil, fmt.Errorf("etcd: the key %q has no digits left; use another Config.Prefix: %w", r.sequenceKey, kv.ErrFull)
		}
		acts = append(acts, r.putSequence(digits(last)))
	}
	return acts, nil
}

func (r *Replica) results(ops []kv.Op, acts []*pb.RequestOp, response *pb.TxnResponse) []kv.Result {
	results := make([]kv.Result, len(ops))
	for i, op := range ops {
		switch op := op.(type) {
		case kv.Put:
			results[i].Key = string(acts[i].GetRequestPut().Key[len(r.keys):])
		case kv.Delete:
			results[i].Count = int(response.Responses[i].GetResponseDeleteRange().Deleted)
		case kv.Get:
			results[i] = r.result(op, response.Responses[i].GetResponseRange())
		}
	}
	return results
}

var relations = [...]pb.Compare_CompareResult{
	kv.Equal: pb.Compare_EQUAL, kv.NotEqual: pb.Compare_NOT_EQUAL, kv.Less: pb.Compare_LESS, kv.Greater: pb.Compare_GREATER,
}

// compare returns a condition on a number. With an end, it must hold for each key of the range. An empty range has zeroes.
func compare(key, end []byte, field kv.Field, is kv.Relation, n int64) *pb.Compare {
	c := &pb.Compare{Key: key, RangeEnd: end, Result: relations[is]}
	switch field {
	case kv.FieldCreate:
		c.Target, c.TargetUnion = pb.Compare_CREATE, &pb.Compare_CreateRevision{CreateRevision: n}
	case kv.FieldMod:
		c.Target, c.TargetUnion = pb.Compare_MOD, &pb.Compare_ModRevision{ModRevision: n}
	case kv.FieldLease:
		c.Target, c.TargetUnion = pb.Compare_LEASE, &pb.Compare_Lease{Lease: n}
	default:
		c.Target, c.TargetUnion = pb.Compare_VERSION, &pb.Compare_Version{Version: n}
	}
	return c
}

func compareValue(key []byte, is kv.Relation, value []byte) *pb.Compare {
	return &pb.Compare{Key: key, Result: relations[is], Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: value}}
}

// native returns etcd's form of a condition, or nil if it has none.
func (r *Replica) native(c kv.Compare) *pb.Compare {
	key := []byte(r.keys + c.Key)
	switch {
	case c.Field == kv.FieldCount && (c.Is == kv.Equal && c.Number == 0 || c.Is == kv.Less && c.Number == 1):
		key, end := r.bounds(c.Span)
		return compare(key, end, kv.FieldVersion, kv.Equal, 0)
	case c.Field == kv.FieldCount, c.Field == kv.FieldValue && c.Is == kv.NotEqual: // in etcd no comparison holds for an absent value
		return nil
	case c.Field == kv.FieldValue:
		return compareValue(key, c.Is, c.Bytes)
	case c.Is == kv.Equal, c.Is == kv.NotEqual: // the id of a lease may have all 64 bits
		return compare(key, nil, c.Field, c.Is, int64(c.Number))
	}
	return compare(key, nil, c.Field, c.Is, signed(c.Number))
}

// decide evaluates a condition by a read. The result stays the same while the guards hold.
func (r *Replica) decide(ctx context.Context, c kv.Compare) (holds bool, guards []*pb.Compare, _ error) {
	if c.Field == kv.FieldValue {
		res, _, err := r.Range(ctx, kv.Get{Span: kv.Key(c.Key)})
		k := append(res.KVs, kv.KV{})[0]
		return k.Version == 0 || !bytes.Equal(k.Value, c.Bytes), []*pb.Compare{r.native(kv.Unchanged(c.Key, k.Mod))}, err
	}
	enough := min(signed(c.Number), math.MaxInt32) + 1
	key, end := r.bounds(c.Span)
	response, err := call(ctx, r, repeatable, r.kv.Range, &pb.RangeRequest{Key: key, RangeEnd: end, Limit: enough, KeysOnly: true})
	if err != nil {
		return false, nil, err
	}
	order := cmp.Compare(uint64(response.Count), c.Number)
	if order <= 0 { // the count must not grow
		guards = append(guards, compare(key, end, kv.FieldCreate, kv.Less, response.Header.Revision+1))
	}
	if order >= 0 { // the count must not fall, or must stay over the Number
		for _, k := range response.Kvs {
			guards = append(guards, compare(k.Key, nil, kv.FieldVersion, kv.Greater, 0))
		}
	}
	return [...]bool{kv.Equal: order == 0, kv.NotEqual: order != 0, kv.Less: order < 0, kv.Greater: order > 0}[c.Is], guards, nil
}
