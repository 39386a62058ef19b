package conditions

import (
	"errors"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/epaxos"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/replication/chain"
)

// cause recognises the error with which a node may reject.
type cause func(error) bool

func oneOf(targets ...error) cause {
	return func(err error) bool {
		return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
	}
}

var (
	lostDisk  = oneOf(coterie.ErrLostDisk, epaxos.ErrDiskLost, gossip.ErrOutdated, chain.ErrOutdated)
	fullStore = oneOf(kv.ErrFull, coterie.ErrOverloaded)
)

// fullDisk reads the text, because the error may have crossed the network.
func fullDisk(err error) bool {
	return err != nil && strings.Contains(err.Error(), syscall.ENOSPC.Error())
}

// otherSetting recognises a mismatch of a handshake, and any error that names the setting.
func otherSetting(name string) cause {
	field := regexp.MustCompile("(?i)" + name + pick(name == alone, "|members"))
	return func(err error) bool {
		_, mismatch := errors.AsType[*greeting.MismatchError](err)
		return mismatch || (err != nil && field.MatchString(err.Error()))
	}
}

// noteError keeps the errors that a process reports by events. They reach the test as attributes of the log.
func (p *process) noteError(_ []string, a slog.Attr) slog.Attr {
	if err, ok := a.Value.Any().(error); ok {
		p.group.locked(func() { p.events = append(p.events, err) })
	}
	return a
}

// stopped returns the error with which a node has refused to start, or has stopped by itself.
func (g *group) stopped(n id) error {
	p := g.process(n)
	if p == nil {
		return g.rejected[n]
	}
	if p.node.err == nil {
		return nil
	}
	return p.node.err()
}

// mayReject starts a node. If the start fails, its error must have the cause.
func (g *group) mayReject(n id, is cause) {
	if err := g.try(n); err != nil && !is(err) {
		fail("%s does not start, and the error names no cause: %v", n, err)
	}
}

// excuse lets the node at fault reject. It must work, or else report the cause itself. No later step needs an excused node,
// although it goes on running.
func (g *group) excuse(n id, is cause) (excused bool) {
	err := retry(maxWait, func() error {
		err := g.put(n, "probe", tiny)
		if err == nil {
			err = g.shows(n, g.history.keys()...)
		}
		if err == nil && g.stopped(n) == nil {
			return nil
		}
		reports := []error{err, g.stopped(n)}
		if p := g.process(n); p != nil {
			g.locked(func() { reports = append(reports, p.events...) })
		}
		excused = slices.ContainsFunc(reports, is)
		return pick(!excused, errors.Join(err, g.stopped(n)))
	})
	if err != nil {
		fail("%s neither works nor reports the cause: %v", n, err)
	}
	g.locked(func() { g.excused[n] = excused })
	return excused
}
