package embed

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/transport/rpc"
)

// served is the replica for remote clients. It explains the failures of a kv.Client or an mq.Client on consensus.Dial.
// Their requests lack the kind, so the machine takes their format byte for it.
type served struct{ consensus.Replica }

var errWrongDial = errors.New("embed: this server holds keys and queues, so a client must connect by embed.Dial, not by consensus.Dial")

func (s served) Propose(ctx context.Context, command []byte) ([]byte, error) {
	return explain(command, func() ([]byte, error) { return s.Replica.Propose(ctx, command) })
}

func (s served) ProposeAs(ctx context.Context, tag consensus.Tag, command []byte) ([]byte, error) {
	return explain(command, func() ([]byte, error) { return s.Replica.ProposeAs(ctx, tag, command) })
}

func (s served) Read(ctx context.Context, query []byte) ([]byte, error) {
	ctx = context.WithValue(ctx, remoteKey{}, true)
	return explain(query, func() ([]byte, error) { return s.Replica.Read(ctx, query) })
}

func explain(request []byte, call func() ([]byte, error)) ([]byte, error) {
	if len(request) == 0 || request[0] > kindCommit {
		return call()
	}
	if bytes.HasPrefix(request[1:], []byte("mq")) { // the magic of package mq, one byte too early
		return nil, errWrongDial
	}
	response, err := call()
	_, unreadable := errors.AsType[*coterie.FormatError](err)
	forbidden := errors.Is(err, rpc.ErrForbidden) // a Guard demands the right to all keys for a command that it cannot read
	if (unreadable || forbidden) && lacksKeysHeader(request) {
		err = fmt.Errorf("%s; if it does, it is newer than this server: %w", errWrongDial.Error(), err)
	}
	return response, err
}

// lacksKeysHeader reports whether kindKeys is followed by something other than the format 1 of package kv and a nonzero kind.
func lacksKeysHeader(request []byte) bool {
	return len(request) > 2 && request[0] == kindKeys && (request[1] != 1 || request[2] == 0)
}
