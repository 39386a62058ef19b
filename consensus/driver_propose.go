package consensus

import (
	"context"
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
)

// Propose replicates a command and returns the state machine's result. It does not retry; a [Proposer] retries without applying
// the command twice. It returns the errors of [coterie.Replica], or ctx.Err() if ctx is done first. That error also wraps
// [coterie.ErrUnknownOutcome], unless the command never left this node. The caller may reuse command after the call.
func (d *driver) Propose(ctx context.Context, command []byte) ([]byte, error) {
	e := &envelope{kind: kindPlain, body: command}
	if !callopt.Forwards(ctx) {
		o, err := d.propose(ctx, e)
		return o.Result, err
	}
	o, err := d.proposeOrRedirect(ctx, e)
	if err == nil {
		return o.Result, nil
	}
	result, failure := d.forwardToLeader(ctx, err, ask{verb: verbPropose, body: command})
	if errors.Is(failure, errUnreachable) { // nothing was done, and the caller knows only the errors of coterie.Replica
		failure = fmt.Errorf("%w: %w", err, failure)
	}
	return result, failure
}

// ProposeAs makes one attempt to propose a session's command. At most one attempt with a given Tag is applied, and every
// successful attempt returns its result. Most programs use a [Proposer], which assigns tags and retries.
func (d *driver) ProposeAs(ctx context.Context, tag Tag, command []byte) ([]byte, error) {
	// With Low above Seq, the command would acknowledge itself. The session would drop results that its retries still need.
	if tag.Low == 0 || tag.Low > tag.Seq {
		return nil, fmt.Errorf("consensus: Tag.Low %d must be between 1 and Tag.Seq %d", tag.Low, tag.Seq)
	}
	o, err := d.proposeOrRedirect(ctx, &envelope{kind: kindSession, tag: tag, body: command})
	// A failed try may never commit. A response without an error would acknowledge a write that no replica applies.
	if err != nil {
		return d.forwardToLeader(ctx, err, ask{verb: verbPropose, tag: tag, body: command})
	}
	return o.Result, nil
}

// OpenSession opens a session and returns its id. If the response is lost, the session stays open until it expires.
func (d *driver) OpenSession(ctx context.Context) (id uint64, err error) {
	o, err := d.proposeOrRedirect(ctx, &envelope{kind: kindOpen, limits: d.cfg.limits()})
	if err == nil {
		reportTTL(ctx, d.cfg.SessionTTL)
		return o.Index, nil
	}
	response, err := d.forwardToLeader(ctx, err, ask{verb: verbOpen, body: []byte(wantTTL)})
	if err != nil {
		return 0, err
	}
	return decodeSession(ctx, response)
}

// EndSession deletes a session on the replicas.
func (d *driver) EndSession(ctx context.Context, id uint64) error {
	_, err := d.proposeOrRedirect(ctx, &envelope{kind: kindEnd, tag: Tag{Session: id}})
	if err != nil {
		_, err = d.forwardToLeader(ctx, err, ask{verb: verbEnd, id: id})
	}
	return err
}

func (d *driver) propose(ctx context.Context, e *envelope) (Outcome, error) {
	if err := d.check(ctx, e); err != nil {
		return Outcome{}, err
	}
	return d.submit(ctx, e)
}

func (d *driver) check(ctx context.Context, e *envelope) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	// See applier.check and fit: in the log, such a command would stop the replicas or block all later commands.
	if err := d.run.check(e, d.Status); err != nil {
		return d.explain(err)
	}
	return d.fit.check(d.cfg.Transport, len(e.body))
}

// submit gives the core a checked proposal, and waits for its outcome.
func (d *driver) submit(ctx context.Context, e *envelope) (Outcome, error) {
	if err := d.pace(ctx, e); err != nil {
		return Outcome{}, err
	}
	t, err := d.enqueue(e, callopt.IsSecret(ctx))
	if err != nil {
		return Outcome{}, err
	}
	if t.first {
		d.postDrain()
	}
	o := d.collect(ctx, t)
	return o, o.Err
}

func (d *driver) pace(ctx context.Context, e *envelope) error {
	if !d.pacer.Limits() {
		return nil
	}
	return d.pacer.Wait(ctx, d.Done(), len(e.body)+maxHeader)
}

// ticket is a caller's proposal in a batch.
type ticket struct {
	id     uint64
	waiter *waiter
	first  bool // the proposal begins its batch, so its caller must call postDrain
}

// enqueue adds a caller's proposal to the batch. After a success the caller must call collect.
func (d *driver) enqueue(e *envelope, secret bool) (ticket, error) {
	w := d.waiters.Get().(*waiter)
	w.began = d.meter.now()
	id, first, err := d.intake.propose(e, w, secret)
	// The command is in no batch. Without this error the caller would take it for applied.
	if err != nil {
		d.waiters.Put(w)
		return ticket{}, err
	}
	d.gather.enter()
	return ticket{id, w, first}, nil
}

// collect waits for the outcome of a proposal.
func (d *driver) collect(ctx context.Context, t ticket) Outcome {
	o, err := d.await(ctx, t.id, t.waiter)
	o.Err = err
	d.gather.leave()
	d.meter.end(t.waiter.began, err)
	d.waiters.Put(t.waiter) // no other goroutine uses it now: it has left the intake before its response, or by abandon
	return o
}

func (d *driver) await(ctx context.Context, id uint64, w *waiter) (o Outcome, err error) {
	if ctx.Done() == nil { // a select would cost more than all the rest of this
		o = <-w.response
		return o, o.Err
	}
	select {
	case o = <-w.response:
	case <-ctx.Done():
		waited, handed := d.intake.abandon(id)
		switch {
		// The entry may still commit. After a plain error the caller would repeat the command, and it could be applied twice.
		case waited && handed:
			err = fmt.Errorf("%w: %w", coterie.ErrUnknownOutcome, ctx.Err())
		case waited:
			err = ctx.Err()
		default:
			o = <-w.response // it is on its way
		}
	}
	// A rejected proposal must return its error. Otherwise the caller would take a lost write for acknowledged.
	if err == nil {
		err = o.Err
	}
	return o, err
}

func (d *driver) postDrain() {
	_ = d.host.Post(d.drain) // if it has ended, everyone who waits is told
}

// NewSession opens a [Session], which retries proposals without applying them twice.
// An idle session expires, so most programs use [NewProposer] instead.
func (d *driver) NewSession(ctx context.Context) (*Session, error) { return NewSession(ctx, d) }
