package etcd

import (
	"cmp"
	"context"
	"errors"
	"math"
	"sort"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/coterie-go/coterie/consensus/kv"
)

// pageKeys is the most keys of one Get. etcd has no limit in bytes.
const pageKeys = 1000

// signed returns the nearest number that etcd knows.
func signed(n uint64) int64 { return int64(min(n, math.MaxInt64)) }

// bounds returns the range of a span. etcd cannot watch an empty range, so an empty span is a key that is never written.
func (r *Replica) bounds(s kv.Span) (key, end []byte) {
	switch {
	case s.To == "":
		return []byte(r.keys + s.From), []byte(kv.Prefix(r.keys).To)
	case s.To <= s.From:
		return []byte(r.cfg.Prefix + "none"), nil
	}
	return []byte(r.keys + s.From), []byte(r.keys + s.To)
}

// rangeRequest ignores g.KeysOnly, because etcd would also omit the leases.
func (r *Replica) rangeRequest(g kv.Get) *pb.RangeRequest {
	request := &pb.RangeRequest{Revision: signed(g.Revision), Limit: int64(min(cmp.Or(g.Limit, pageKeys), pageKeys)), CountOnly: g.CountOnly}
	request.Key, request.RangeEnd = r.bounds(g.Span)
	if g.Descending {
		request.SortOrder = pb.RangeRequest_DESCEND
	}
	return request
}

func (r *Replica) result(g kv.Get, response *pb.RangeResponse) kv.Result {
	res := kv.Result{Count: int(response.Count), More: response.More}
	for _, k := range response.Kvs {
		if g.KeysOnly {
			k.Value = nil
		}
		res.KVs = append(res.KVs, r.keyOf(k))
	}
	return res
}

func (r *Replica) keyOf(k *mvccpb.KeyValue) kv.KV {
	return kv.KV{
		Key: string(k.Key[len(r.keys):]), Value: k.Value,
		Create: uint64(k.CreateRevision), Mod: uint64(k.ModRevision), Version: uint64(k.Version), Lease: uint64(k.Lease),
	}
}

// Range implements [kv.Backend].
func (r *Replica) Range(ctx context.Context, g kv.Get) (res kv.Result, newest uint64, err error) {
	response, err := call(ctx, r, repeatable, r.kv.Range, r.rangeRequest(g))
	if err != nil {
		return res, 0, err
	}
	return r.result(g, response), uint64(response.Header.Revision), nil
}

// probe reads no key at a revision, 0 for the newest. It returns the newest revision.
func (r *Replica) probe(ctx context.Context, revision int64) (newest int64, err error) {
	response, err := call(ctx, r, repeatable, r.kv.Range, &pb.RangeRequest{Key: []byte(r.keys), Revision: revision, CountOnly: true})
	return response.GetHeader().GetRevision(), err
}

// Revisions implements [kv.Backend]. etcd does not tell its oldest revision. So Revisions confirms its last result by two
// more reads, and bisects if that fails.
func (r *Replica) Revisions(ctx context.Context) (oldest, newest uint64, err error) {
	top, err := r.probe(ctx, 0)
	kept := func(revision int) bool {
		if err != nil || revision == 0 {
			return false
		}
		if _, err = r.probe(ctx, int64(revision)); !errors.Is(err, kv.ErrCompacted) {
			return true
		}
		err = nil
		return false
	}
	if oldest = r.oldest.Load(); oldest > uint64(top) || !kept(int(oldest)) || kept(int(oldest)-1) {
		oldest = uint64(sort.Search(int(top), kept))
		r.oldest.Store(oldest)
	}
	return oldest, uint64(top), err
}

// Compact implements [kv.Backend].
func (r *Replica) Compact(ctx context.Context, revision uint64) error {
	_, err := call(ctx, r, repeatable, r.kv.Compact, &pb.CompactionRequest{Revision: max(signed(revision), 1)})
	if errors.Is(err, kv.ErrCompacted) {
		return nil
	}
	return err
}
