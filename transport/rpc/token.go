package rpc

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// WithToken returns a context whose calls carry a token, such as a JWT. The calls of one Client may have different tokens.
// Package access checks them at the server.
func WithToken(ctx context.Context, token string) context.Context {
	return callopt.WithToken(ctx, token)
}

// TokenOf returns the token of a context, or "". A handler's context has the token of its caller.
//
// Unlike the trace, that token does not travel on with the handler's own calls, because each receiver could act as the
// caller. To pass it on, use WithToken(ctx, TokenOf(ctx)).
func TokenOf(ctx context.Context) string {
	token, set := callopt.TokenOf(ctx)
	if c, _ := ctx.Value(callKey{}).(*callContext); c != nil && !set {
		return c.token
	}
	return token
}

// VerifiedPeer is [Peer] if the Server has verified the caller's certificate. It is empty without TLS, and over an Endpoint.
func VerifiedPeer(ctx context.Context) coterie.NodeID {
	if c, _ := ctx.Value(callKey{}).(*callContext); c != nil && c.verified {
		return c.peer
	}
	return ""
}

// callerSum stands for the node and the token of a call, so that no journal holds a token. It is zero for a stored
// response without fieldCaller, and such a response goes to any caller.
type callerSum [16]byte

func sumCaller(peer coterie.NodeID, token string) callerSum {
	sum := sha256.Sum256(append(wire.AppendString(make([]byte, 0, 512), string(peer)), token...))
	return callerSum(sum[:])
}

// slots holds the recent tokens of a connection, at both its ends. A token is often larger than its request, so a call names
// only the slot. The zero value is empty.
type slots struct{ tokens []string }

// maxSlotBytes bounds the slots of a connection to 1 MiB. A larger token travels with each call.
const maxSlotBytes = 4 << 10

// slotOf returns a slot from 1 to 255, or 0 for none.
func slotOf(token string) uint64 {
	if token == "" || len(token) > maxSlotBytes {
		return 0
	}
	return 1 + xxhash.Sum64String(token[max(len(token)-32, 0):])%255 // tokens end with a signature or with random bytes
}

// appendChange appends a kindToken, unless the slot has that token. The request must be the next frame.
func (s *slots) appendChange(b []byte, slot uint64, token string) []byte {
	if slot == 0 || s.get(slot) == token {
		return b
	}
	s.set(slot, token)
	body := append([]byte{byte(slot)}, token...)
	return frame.Append(b, kindToken, frame.Sum(kindToken, nil, body), nil, body)
}

// change takes the body of a kindToken.
func (s *slots) change(body []byte) error {
	if len(body) < 2 || len(body) > 1+maxSlotBytes {
		return fmt.Errorf("%w: a token frame of %d bytes", errProtocol, len(body))
	}
	s.set(uint64(body[0]), string(body[1:]))
	return nil
}

func (s *slots) get(slot uint64) string {
	if slot >= uint64(len(s.tokens)) {
		return ""
	}
	return s.tokens[slot]
}

func (s *slots) set(slot uint64, token string) {
	if s.tokens == nil {
		s.tokens = make([]string, 256)
	}
	s.tokens[slot] = token
}
