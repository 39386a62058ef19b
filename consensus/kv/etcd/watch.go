package etcd

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/coterie-go/coterie/consensus/kv"
)

// Follow implements [kv.Backend].
//
// It does not use clientv3's Watcher, which resumes in a replaced cluster without a sign, and buffers without a bound. It asks
// for no fragments, because it accepts responses of any size. So each response has whole revisions.
func (r *Replica) Follow(ctx context.Context, s kv.Span, after uint64, yield func(through uint64, events []kv.Event) bool) error {
	var receiver sync.WaitGroup
	defer receiver.Wait()
	bound, cancel := r.bind(ctx)
	defer cancel()
	stream, err := r.open(bound, cancel)
	if err != nil {
		return r.translate(ctx, repeatable, err)
	}
	w := &watch{replica: r, stream: stream, responses: make(chan *pb.WatchResponse), at: signed(after)}
	receiver.Go(func() { w.receive(bound) })
	create := &pb.WatchCreateRequest{StartRevision: signed(after + 1)}
	create.Key, create.RangeEnd = r.bounds(s)
	w.ask(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
	for {
		response, err := w.next(ctx)
		switch {
		case err != nil:
			return err
		case response.CompactRevision != 0:
			return &kv.CompactedError{Asked: uint64(w.at) + 1, Oldest: uint64(response.CompactRevision)}
		case response.Canceled && r.stale(response.CancelReason):
			return r.translate(ctx, repeatable, errors.New(response.CancelReason))
		case response.Canceled:
			return fmt.Errorf("etcd: the server has rejected or ended the watch: %s", response.CancelReason)
		case len(response.Events) == 0 && !response.Created: // any other header may be ahead of the events
			w.at = max(w.at, response.Header.Revision)
		}
		var events []kv.Event
		for _, e := range response.Events {
			events, w.at = append(events, kv.Event{KV: r.keyOf(e.Kv)}), e.Kv.ModRevision
		}
		if !yield(uint64(w.at), events) {
			return nil
		}
	}
}

// open opens a stream, or cancels its context after the Timeout. With a password, clientv3 first logs in. The watches take turns
// at that, because many logins at once would occupy the servers until all of them time out.
func (r *Replica) open(ctx context.Context, cancel context.CancelFunc) (pb.Watch_WatchClient, error) {
	if r.logins != nil {
		select {
		case r.logins <- struct{}{}:
			defer func() { <-r.logins }()
		case <-time.After(r.cfg.Timeout):
			return nil, errors.New("the watch has waited too long for the logins of other watches")
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	limit := time.AfterFunc(r.cfg.Timeout, cancel)
	stream, err := pb.NewWatchClient(r.cfg.Client.ActiveConnection()).Watch(ctx, anySize)
	if !limit.Stop() {
		return nil, errors.New("no server has accepted the watch in time")
	}
	return stream, err
}

// watch is one stream with one watcher.
type watch struct {
	replica   *Replica
	stream    pb.Watch_WatchClient
	responses chan *pb.WatchResponse // closed after err is set
	err       error
	at        int64 // all events up to this revision have arrived
	asked     bool  // the server must answer a request
}

func (w *watch) ask(request *pb.WatchRequest) {
	w.asked, _ = true, w.stream.Send(request) // an error ends the stream, and Recv returns the reason
}

func (w *watch) receive(ctx context.Context) {
	defer close(w.responses)
	for {
		var response *pb.WatchResponse
		if response, w.err = w.stream.Recv(); w.err != nil {
			return
		}
		select {
		case w.responses <- response:
		case <-ctx.Done():
		}
	}
}

// next waits for a response. If the stream is idle while the cluster changes, next asks for a progress notification. That moves
// the watch past compactions, and shows that the server is alive. In an unchanged cluster etcd may ignore the request.
func (w *watch) next(ctx context.Context) (*pb.WatchResponse, error) {
	for {
		select {
		case response, open := <-w.responses:
			if w.asked = false; !open {
				return nil, w.replica.translate(ctx, repeatable, w.err)
			}
			return response, nil
		case <-time.After(w.replica.cfg.Timeout / 2):
		}
		if w.asked {
			return nil, w.replica.translate(ctx, repeatable, errors.New("the server of the watch is silent"))
		}
		if newest, err := w.replica.probe(ctx, 0); err != nil {
			return nil, err
		} else if newest != w.at {
			w.ask(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
		}
	}
}
