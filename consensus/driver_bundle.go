package consensus

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/transport/rpc"
)

// A follower forwards the concurrent commands of sessions in bundles, with one rpc call for each bundle. A call for each command
// would cost more than its replication.
//
// A bundle is only a shortcut. A command that gets no result from its bundle is forwarded again, alone, and gets the exact error
// there. That is safe, because the replicas apply each command of a session once.

const (
	// A bundle ends at maxBundleBytes, so that it holds up a slow link only briefly.
	maxBundleBytes = 128 << 10
	// A command or a result over maxBundled should travel alone, because its bytes cost more than its call.
	maxBundled = 16 << 10
	// A response to a bundle leaves out the results beyond maxBundleResponse.
	maxBundleResponse = maxRequest / 2
	// bundlePause is how long a follower makes no bundles after a long result, or after a leader that knows no bundles.
	bundlePause = time.Minute
)

// bundle is the commands of one call. The caller of the first command makes the call.
type bundle struct {
	leadership context.Context
	request    []byte
	commands   int

	done  chan struct{} // closed when fates is set
	fates []fate        // one for each command
}

// bundler gathers the bundles of a follower. It is safe for concurrent use.
type bundler struct {
	mu      sync.Mutex
	open    *bundle   // nil if no bundle takes commands
	resumes time.Time // the end of the last pause
}

// bundles reports whether a request may travel in a bundle.
//
// Without a tag, the second try of a command would be applied too. A secret call needs an epoch of its own.
func bundles(ctx context.Context, a ask) bool {
	return a.tag != (Tag{}) && len(a.body) <= maxBundled && !callopt.IsSecret(ctx)
}

// forward sends a command to the leader, together with the concurrent commands. It sends nothing if there are none.
func (s *bundler) forward(ctx, leadership context.Context, leader *rpc.Client, a ask) fate {
	b, place := s.join(leadership, a)
	switch {
	case b == nil:
		return fate{kind: fateRejected}
	case place == 0:
		runtime.Gosched() // the callers that are about to propose join the bundle
		s.carry(ctx, leader, b)
		return b.fates[place]
	}
	select {
	case <-b.done:
		return b.fates[place]
	// The command stays in the bundle. After a plain error the caller would repeat it, and it could be applied twice.
	case <-ctx.Done():
		return fate{kind: fateUnknown}
	}
}

// join adds a command to the open bundle, or begins a bundle. It returns nil during a pause.
func (s *bundler) join(leadership context.Context, a ask) (b *bundle, place int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Until(s.resumes) > 0 {
		return nil, 0
	}
	b = s.open
	if b == nil || b.leadership != leadership || len(b.request)+len(a.body) > maxBundleBytes {
		b = &bundle{leadership: leadership, request: []byte{bundleFormat}, done: make(chan struct{})}
		s.open = b
	}
	b.request = appendBundled(b.request, a.tag, a.body)
	b.commands++
	return b, b.commands - 1
}

func (s *bundler) pause() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resumes = time.Now().Add(bundlePause)
}

// noteResult takes the result of each forwarded command.
//
// Long results could overflow the response to a bundle. They could also fill the session table before the second try fetches them.
func (s *bundler) noteResult(result []byte) {
	if len(result) > maxBundled {
		s.pause()
	}
}

// carry closes a bundle to further commands, makes its call, and wakes its other callers.
func (s *bundler) carry(ctx context.Context, leader *rpc.Client, b *bundle) {
	s.mu.Lock()
	if s.open == b {
		s.open = nil
	}
	s.mu.Unlock()
	b.fates = s.send(ctx, leader, b)
	close(b.done)
}

func (s *bundler) send(ctx context.Context, leader *rpc.Client, b *bundle) []fate {
	if b.commands == 1 {
		return sameFates(fateRejected, 1)
	}
	ctx, cancel := whileLeading(ctx, b.leadership)
	defer cancel()
	response, err := rpc.Call[[]byte, []byte](ctx, leader, bundleMethod, b.request)
	if errors.Is(err, rpc.ErrUnknownMethod) { // releases 1 to 4
		s.pause()
	}
	if err != nil && !mayHaveRun(err) {
		return sameFates(fateRejected, b.commands)
	}
	var fates []fate
	if err == nil {
		fates, err = decodeFates(response, b.commands)
	}
	// The leader may have proposed the commands, and only its response may be lost or too large.
	if err != nil {
		return sameFates(fateUnknown, b.commands)
	}
	return fates
}

// mayHaveRun reports whether the handler of a failed call may have begun. After a wrong false, an error could deny an applied write.
func mayHaveRun(err error) bool {
	failure, fromLeader := errors.AsType[*rpc.Error](err)
	return errors.Is(err, coterie.ErrUnknownOutcome) || fromLeader && !failure.NotRun
}

// serveBundle proposes the commands of a bundle in one batch, and returns their fates.
func (d *driver) serveBundle(ctx context.Context, request []byte) ([]byte, error) {
	envelopes, err := decodeBundle(request)
	if err != nil {
		return nil, &rpc.Error{Code: rpc.BadRequest, Message: err.Error()}
	}
	if err := d.pace(ctx, len(request)); err != nil {
		return nil, err
	}
	tickets := make([]ticket, len(envelopes))
	first := false
	for i := range envelopes {
		if e := &envelopes[i]; d.check(ctx, e) == nil {
			tickets[i], _ = d.enter(e, false) // without a ticket the command is rejected, and learns the reason alone
			first = first || tickets[i].first
		}
	}
	// An earlier drain would split the bundle. Its response would then wait for two commits.
	if first {
		d.postDrain()
	}
	response := []byte{bundleFormat}
	for _, t := range tickets {
		f := d.fateOf(ctx, t)
		if f.kind == fateApplied && len(response)+len(f.result) > maxBundleResponse {
			f = fate{kind: fateUnknown}
		}
		response = f.append(response)
	}
	return response, nil
}

// fateOf waits for the outcome of a ticket.
func (d *driver) fateOf(ctx context.Context, t ticket) fate {
	if t.waiter == nil {
		return fate{kind: fateRejected}
	}
	o, err := d.redeem(ctx, t)
	switch {
	case err == nil:
		return fate{kind: fateApplied, result: o.Result}
	// The entry may still commit. If the second try were rejected, its error alone would deny the write.
	case errors.Is(err, coterie.ErrUnknownOutcome):
		return fate{kind: fateUnknown}
	}
	return fate{kind: fateRejected}
}
