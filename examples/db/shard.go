package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport/rpc"
)

// shard is a consensus.Replica on every node. Without a copy it passes each try on to another node.
// So a session retries by any way, and the replicas apply each command once.
type shard struct {
	*raft.Node
	node          *node
	name          string
	store         *store
	proposer      *consensus.Proposer
	reads, writes *batcher
	begun         bool          // node.found has had a response from the shard
	held          atomic.Bool   // this node has a copy that gets the log
	caughtUp      atomic.Bool   // the copy has answered a linearizable read since the start
	turn          atomic.Uint32 // selects the node for the next try
	verdict       atomic.Pointer[verdict]
}

// request is one try at a copy of a shard.
type request struct {
	header
	body []byte
}

type header struct {
	Kind byte
	Tag  consensus.Tag
}

const (
	askSession = iota
	askPropose
	askRead
	askCompare
	askVerdict
)

const codeExpired = rpc.FirstAppCode

// AppendBinary encodes the request for rpc.
func (r *request) AppendBinary(b []byte) ([]byte, error) {
	b, err := binary.Append(b, binary.BigEndian, &r.header)
	return append(b, r.body...), err
}

// UnmarshalBinary reverses AppendBinary.
func (r *request) UnmarshalBinary(b []byte) error {
	n, err := binary.Decode(b, binary.BigEndian, &r.header)
	r.body = bytes.Clone(b[n:])
	return err
}

// method includes the number of shards, so that no node serves a node that places keys differently.
func (s *shard) method() string { return fmt.Sprint(s.name, " of -shards ", s.store.shards) }

// readable reports whether READONLY may use this node's copy. After a restart the copy is empty until a leader confirms its log.
func (s *shard) readable() bool { return s.held.Load() && s.caughtUp.Load() }

// answer runs a request on this node's copy.
func (s *shard) answer(ctx context.Context, r request) (result []byte, err error) {
	switch r.Kind {
	case askSession:
		var id uint64
		id, err = s.Node.OpenSession(ctx)
		result = strconv.AppendUint(nil, id, 10)
	case askPropose:
		result, err = s.Node.ProposeAs(ctx, r.Tag, r.body)
	case askRead:
		if result, err = s.Read(ctx, r.body); err == nil {
			s.caughtUp.Store(true)
		}
	case askCompare:
		result, err = s.compare(ctx)
	case askVerdict:
		result, err = json.Marshal(s.verdict.Load())
	default:
		err = errors.ErrUnsupported
	}
	if errors.Is(err, consensus.ErrSessionExpired) {
		err = &rpc.Error{Code: codeExpired}
	}
	return result, err
}

// try runs a request on one copy. After a failure the next try goes to the next node.
func (s *shard) try(ctx context.Context, r request) (result []byte, err error) {
	to, turn := s.node.ID, s.turn.Load()
	if !s.held.Load() || r.Kind == askCompare {
		order := s.node.table.LocateN(s.name, s.node.table.Len()) // a former holder serves until the shard has moved
		to = order[int(turn)%len(order)]
		if r.Kind != askCompare { // a comparison reads the whole shard
			var cancel func()
			ctx, cancel = context.WithTimeout(ctx, timeout/3)
			defer cancel()
		}
	}
	if to == s.node.ID {
		result, err = s.answer(ctx, r)
	} else {
		result, err = s.node.call(ctx, to, s.method(), r)
	}
	if err == nil {
		return result, nil
	}
	if rpc.CodeOf(err) == codeExpired {
		return nil, consensus.ErrSessionExpired
	}
	s.turn.CompareAndSwap(turn, turn+1)
	// One closed or removed copy must not end the session, so only the text of its error goes on.
	kind := coterie.ErrUnknownOutcome
	if r.Kind != askPropose || errors.Is(err, coterie.ErrNotLeader) && !errors.Is(err, kind) {
		kind = coterie.ErrNoQuorum
	}
	return nil, fmt.Errorf("%w: %s at node %s: %s", kind, s.name, to, err.Error())
}

// OpenSession implements consensus.Replica.
func (s *shard) OpenSession(ctx context.Context) (uint64, error) {
	id, err := s.try(ctx, request{header{Kind: askSession}, nil})
	if err != nil {
		return 0, err
	}
	return strconv.ParseUint(string(id), 10, 64)
}

// ProposeAs implements consensus.Replica.
func (s *shard) ProposeAs(ctx context.Context, tag consensus.Tag, commands []byte) ([]byte, error) {
	return s.try(ctx, request{header{askPropose, tag}, commands})
}

// insist repeats a request that changes nothing.
func (s *shard) insist(ctx context.Context, kind byte, body []byte) (result []byte, err error) {
	for ; ; time.Sleep(10 * time.Millisecond) {
		if result, err = s.try(ctx, request{header{Kind: kind}, body}); err == nil || ctx.Err() != nil {
			return result, err
		}
	}
}

// read runs commands without an entry in the log, unless store.Query declines.
func (s *shard) read(ctx context.Context, commands []byte) ([]byte, error) {
	result, err := s.insist(ctx, askRead, commands)
	if err == nil && len(result) == 0 {
		return s.proposer.Propose(ctx, commands)
	}
	return result, err
}

// verdict is the outcome of the last comparison of this copy with the leader's copy.
type verdict struct {
	Index   uint64
	Differs bool
}

func (s *shard) noteVerdict(_ time.Time, event any) {
	switch e := event.(type) {
	case consensus.Matched:
		s.verdict.Store(&verdict{e.Index, false})
	case consensus.Diverged:
		if !e.Results {
			s.verdict.Store(&verdict{e.Index, true})
		}
	}
}

// digest asks the leader to compare all copies.
func (s *shard) digest(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*timeout)
	defer cancel()
	complaint, err := s.insist(ctx, askCompare, nil)
	if len(complaint) > 0 {
		return errors.New(string(complaint))
	}
	return err
}

// compare runs on the leader. It returns a complaint, or nothing if all copies are equal.
func (s *shard) compare(ctx context.Context) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout-time.Second) // the complaint must reach the caller
	defer cancel()
	before := s.Metrics()
	if before.Role != raft.Leader {
		return nil, coterie.ErrNotLeader
	}
	if err := s.CompareStates(ctx); err != nil {
		return nil, err
	}
	var differ []coterie.NodeID
	others := slices.DeleteFunc(before.Members.Voters(), func(id coterie.NodeID) bool { return id == s.node.ID })
	for _, peer := range others {
		var v verdict
		for ; v.Index <= before.LastIndex; time.Sleep(5 * time.Millisecond) {
			text, err := s.node.call(ctx, peer, s.method(), request{header{Kind: askVerdict}, nil})
			if err != nil || json.Unmarshal(text, &v) != nil {
				return fmt.Appendf(nil, "%s: replica %s gives no verdict", s.name, peer), nil
			}
		}
		if v.Differs {
			differ = append(differ, peer)
		}
	}
	switch {
	case len(differ) == 0:
		return nil, nil
	case len(differ) == len(others):
		return fmt.Appendf(nil, "%s: replica [%s] differs from %v", s.name, s.node.ID, differ), nil
	}
	return fmt.Appendf(nil, "%s: replica %v differs from the leader %s", s.name, differ, s.node.ID), nil
}
