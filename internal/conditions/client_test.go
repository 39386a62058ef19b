package conditions

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
)

const (
	attempt  = 5 * time.Second  // how long a client waits for one call; longer with slow disks
	patience = 30 * time.Second // how long a client repeats a call, unless the row states a time
	settle   = 3 * time.Second  // until sound nodes have met each other
)

var (
	errDown    = errors.New("the node does not run")
	errMissing = errors.New("an acknowledged write is missing")
	tiny       = []byte("value")
)

// call runs f with a context that ends after d. A call that outlasts its context by far is a wrong result.
func (g *group) call(d time.Duration, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- f(ctx) }()
	select {
	case err := <-result:
		return err
	case <-time.After(d + patience):
		g.trial.wrong("a call has not returned %v after the end of its context", patience)
		return ctx.Err()
	}
}

// ask calls f at a node. If the error names another node, ask calls f there.
func (g *group) ask(n id, f func(context.Context, *node) error) error {
	at := func(n id) error {
		p := g.process(n)
		if p == nil {
			return errDown
		}
		return g.call(attempt+50*g.sync, func(ctx context.Context) error { return f(ctx, p.node) })
	}
	err := at(n)
	if other, ok := errors.AsType[*coterie.NotLeaderError](err); ok && other.Leader != "" {
		return at(other.Leader)
	}
	return err
}

// put tries one write at a node, and remembers the key if the write is acknowledged.
func (g *group) put(n id, key string, value []byte) error {
	err := g.ask(n, func(ctx context.Context, at *node) error { return at.write(ctx, key, value) })
	g.trial.print(fmt.Sprintf("write of %s at %s/%s: %v", key, g.name, n, err))
	g.locked(func() {
		if err == nil && !slices.Contains(g.acked, key) {
			g.acked, g.writers[key] = append(g.acked, key), n
		}
	})
	return err
}

func (g *group) get(n id, key string) (found bool, err error) {
	err = g.ask(n, func(ctx context.Context, at *node) (err error) {
		found, err = at.read(ctx, key)
		return err
	})
	return found, err
}

// retry repeats f until it returns nil, or the time is over.
func retry(limit time.Duration, f func() error) error {
	end := time.Now().Add(limit)
	for pause := 50 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		err := f()
		switch late := time.Since(end); {
		case err == nil && late > 0:
			return fmt.Errorf("success came %v too late", late)
		case err == nil || late+pause >= 0:
			return err
		}
		time.Sleep(pause)
	}
}

// each calls f for all nodes at once.
func each(ids []id, f func(id) error) error {
	errs := make([]error, len(ids))
	var all sync.WaitGroup
	for i, n := range ids {
		all.Go(func() {
			if err := f(n); err != nil {
				errs[i] = fmt.Errorf("at %s: %w", n, err)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// progress demands that each of the nodes acknowledges a write within the limit.
func (g *group) progress(limit time.Duration, key string, ids ...id) {
	err := each(ids, func(n id) error {
		return retry(limit, func() error { return g.put(n, key+"-"+string(n), tiny) })
	})
	if err != nil {
		fail("no write of %q within %v: %v", key, limit, err)
	}
}

// offer tries one write at each running node. The nodes may refuse.
func (g *group) offer(key string, value []byte) error {
	return each(g.up(), func(n id) error { return g.put(n, key+"-"+string(n), value) })
}

// begin starts all nodes, writes at each, and returns them with the leader first.
func (g *group) begin() []id {
	g.start(g.ids...)
	g.progress(2*patience, g.name, g.ids...)
	time.Sleep(settle)
	return g.roles()
}

// load writes so many values of a size, under one key each or all under the same key.
func (g *group) load(count, size int, key func(int) string) {
	for i := range count {
		value := make([]byte, size)
		if err := retry(patience, func() error { return g.put(g.roles()[0], key(i), value) }); err != nil {
			fail("write %d of %d bytes fails: %v", i, size, err)
		}
	}
}

func numbered(prefix string) func(int) string {
	return func(i int) string { return fmt.Sprint(prefix, i) }
}

func (g *group) acknowledged() (keys []string) {
	g.locked(func() { keys = slices.Clone(g.acked) })
	return keys
}

// among returns those of the keys that a node shows.
func (g *group) among(n id, keys []string) (found []string, err error) {
	if p := g.process(n); p != nil && p.node.list != nil {
		err = g.ask(n, func(ctx context.Context, at *node) (err error) {
			found, err = at.list(ctx)
			return err
		})
		return slices.DeleteFunc(found, func(key string) bool { return !slices.Contains(keys, key) }), err
	}
	for _, key := range keys {
		if ok, err := g.get(n, key); err != nil {
			return found, err
		} else if ok {
			found = append(found, key)
		}
	}
	return found, nil
}

// shows reads the keys at a node. A missing key is a wrong result, unless the package promises it only in the end.
func (g *group) shows(n id, keys ...string) error {
	found, err := g.among(n, keys)
	missing := without(keys, found...)
	if err != nil || len(missing) == 0 {
		return err
	}
	if g.has&eventual != 0 {
		return fmt.Errorf("%w: %q", errMissing, missing)
	}
	g.trial.wrong("a read at %s lacks the acknowledged keys %q", n, missing)
	return nil
}

// intact demands that each of the nodes shows the acknowledged writes.
func (g *group) intact(ids ...id) {
	keys := g.acknowledged()
	if err := each(ids, func(n id) error { return retry(patience, func() error { return g.shows(n, keys...) }) }); err != nil {
		fail("reads fail for %v: %v", patience, err)
	}
}

// intactOrRefused demands that each running node shows the acknowledged writes, or refuses and names the cause.
func (g *group) intactOrRefused(cause *regexp.Regexp) {
	keys := g.acknowledged()
	err := each(g.up(), func(n id) error {
		var last error
		retry(patience, func() error {
			last = g.shows(n, keys...)
			refusal := last
			if errors.Is(last, errMissing) { // such a read is local, so only a write can be refused
				refusal = g.put(n, "probe", tiny)
			}
			if last != nil && g.reports(n, refusal, cause) {
				last = nil
			}
			return last
		})
		if !errors.Is(last, errMissing) && g.warnings(cause) > 0 {
			return nil
		}
		return last
	})
	if err != nil {
		fail("neither the data nor a clear refusal: %v", err)
	}
}

// reports tells whether the error of a call, or the error that has stopped the node, names the cause.
func (g *group) reports(n id, err error, cause *regexp.Regexp) bool {
	if p := g.process(n); p != nil && p.node.err != nil {
		err = errors.Join(err, p.node.err())
	}
	return err != nil && cause.MatchString(err.Error())
}

// lacks demands that no node shows a key of another group.
func (g *group) lacks(keys ...string) {
	each(g.up(), func(n id) error {
		if found, _ := g.among(n, keys); len(found) > 0 {
			g.trial.wrong("%s/%s shows the keys %q of another group", g.name, n, found)
		}
		return nil
	})
}

// busy writes at the nodes once a second, until stop is called. The writes may fail.
func (g *group) busy(ids ...id) (stop func()) {
	done := make(chan struct{})
	var all sync.WaitGroup
	for _, n := range ids {
		all.Go(func() {
			for {
				all.Go(func() {
					g.ask(n, func(ctx context.Context, at *node) error { return at.write(ctx, "busy", tiny) })
				})
				select {
				case <-done:
					return
				case <-time.After(time.Second):
				}
			}
		})
	}
	return sync.OnceFunc(func() { close(done); all.Wait() })
}
