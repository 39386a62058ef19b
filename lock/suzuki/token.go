package suzuki

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/lock"
)

// Request asks for a name. The node enters at once, with no message, if it has the token. Otherwise it asks all others.
// A name beyond Config.MaxNames is rejected.
func (c *Core) Request(now time.Time, s string) {
	c.start()
	n := c.name(s)
	if n == nil {
		c.stats.NoRoom++
		c.out.Emit(lock.Refused{Name: s, Err: fmt.Errorf("suzuki: %d names are known, Config.MaxNames: %w", len(c.list), coterie.ErrOverloaded)})
		return
	}
	if n.waiting || n.held {
		return
	}
	c.number(n)
	n.waiting = true
	n.pause = c.cfg.Resend
	n.repeatAt = now.Add(n.pause)
	n.lostAt = now.Add(c.cfg.Lost)
	if n.place == here {
		c.enter(n)
	} else {
		c.broadcast(c.request(n, false), &c.stats.Requests)
	}
	if n.waiting {
		c.wake(n.repeatAt)
	}
}

// Release leaves a name or withdraws a request. A token that still arrives is passed on.
func (c *Core) Release(_ time.Time, s string) {
	n := c.names[s]
	if n == nil {
		return
	}
	n.waiting, n.attempt = false, nil
	if n.held {
		n.held = false
		c.out.Leave(s)
		c.leave(n)
	}
}

// number gives a new number to this node's request.
func (c *Core) number(n *name) {
	c.counter++
	n.rn[c.self] = c.current()
}

// current is the highest request number that this node has used, for any name and ever.
func (c *Core) current() uint64 { return c.incarnation<<32 | c.counter }

func (c *Core) request(n *name, again bool) message {
	return message{kind: kindRequest, name: n.name, number: n.rn[c.self], promised: n.promised, seen: n.seen, flag: again}
}

// enter is the beginning of the critical section, with the token here.
func (c *Core) enter(n *name) {
	if !c.count(n) {
		return
	}
	n.waiting, n.held, n.attempt = false, true, nil
	c.out.Enter(n.name, n.token.pack())
}

// count gives the local token its next number. If no number is left, count drops the token, and the token will be
// regenerated.
func (c *Core) count(n *name) bool {
	c.change(n)
	if n.token.seq >= maxSeq {
		n.place, n.token = elsewhere, token{}
		return false
	}
	n.token.seq++
	n.seen = n.token.stamp
	return true
}

// leave ends the critical section. It also passes on a token that is not wanted here. The nodes with outstanding
// requests join the queue, beginning with the next node in order, and the head of the queue gets the token.
func (c *Core) leave(n *name) {
	t := &n.token
	t.ln[c.self] = c.current() // also for this node's requests before a crash
	for i := 1; i < len(c.peers); i++ {
		j := (c.self + i) % len(c.peers)
		if n.rn[j] > t.ln[j] && !slices.Contains(t.queue, j) {
			t.queue = append(t.queue, j)
		}
	}
	if len(t.queue) > 0 {
		c.pass(n)
	}
}

// pass sends the token to the head of its queue and keeps a copy.
func (c *Core) pass(n *name) {
	if !c.count(n) {
		return
	}
	n.place, n.to = sent, n.token.queue[0]
	n.token.queue = slices.Clone(n.token.queue[1:])
	c.stats.Tokens++
	c.send(n.to, message{kind: kindToken, name: n.name, token: n.token})
}

// requested takes the request of another node.
func (c *Core) requested(now time.Time, n *name, from int, m message) {
	n.rn[from] = max(n.rn[from], m.number)
	c.learn(now, n, from, m.promised, m.seen)
	if n.attempt != nil && m.promised == n.attempt.epoch { // a node that asks in that epoch has promised it
		c.promise(now, n, from, message{promised: m.promised, number: m.number, flag: true})
	}
	if m.promised < n.promised {
		c.notice(n, from, false)
	}
	switch {
	case n.place == here && !n.held && n.rn[from] > n.token.ln[from]:
		c.leave(n)
	case m.flag && n.place == here:
		c.notice(n, from, true)
	case m.flag && n.place == sent:
		c.resend(n)
	}
}

// resend sends the copy of a token that was passed on.
func (c *Core) resend(n *name) {
	c.stats.Repeats++
	c.send(n.to, message{kind: kindToken, name: n.name, token: n.token})
}

// received takes the token, if it is newer than all that were seen. The first token of an epoch may arrive while this
// node still holds an older one, which is then invalid.
func (c *Core) received(n *name, from int, t token) {
	if t.epoch < n.promised || !n.seen.less(t.stamp) {
		c.notice(n, from, false)
		return
	}
	c.forfeit(n)
	if t.epoch > n.promised {
		n.untold = nil
	}
	n.promised, n.seen = t.epoch, t.stamp
	n.place, n.token = here, t
	n.token.queue = slices.DeleteFunc(n.token.queue, func(i int) bool { return i == c.self })
	n.attempt = nil
	c.change(n)
	if n.waiting {
		c.enter(n)
	} else {
		c.leave(n)
	}
}

// forfeit ends a holding that was overtaken. If the application was not yet told about the entry, the node continues to
// wait for the name.
func (c *Core) forfeit(n *name) {
	if !n.held {
		return
	}
	n.held = false
	if c.out.Leave(n.name) {
		c.out.Emit(lock.Forfeited{Name: n.name})
		return
	}
	n.waiting = true
	c.wake(n.repeatAt)
}

// notice sends this node's knowledge to another node.
func (c *Core) notice(n *name, to int, alive bool) {
	c.stats.Others++
	c.send(to, message{kind: kindNotice, name: n.name, promised: n.promised, seen: n.seen, flag: alive})
}

func (c *Core) noticed(now time.Time, n *name, from int, m message) {
	c.learn(now, n, from, m.promised, m.seen)
	if !m.flag {
		return
	}
	n.lostAt = now.Add(c.cfg.Lost)
	if n.attempt != nil {
		n.attempt.blocked[from] = n.lostAt
	}
}

// learn takes news from another node: the token whose copy is here has arrived, or its epoch is over. A promise alone
// does not end a holding: the promised token may never be made.
func (c *Core) learn(now time.Time, n *name, from int, promised uint64, seen stamp) {
	if n.place == sent && from != c.self && !seen.less(n.token.stamp) {
		n.place, n.token = elsewhere, token{}
	}
	promised = max(promised, seen.epoch)
	if promised <= n.promised || n.held && seen.epoch <= n.token.epoch {
		return
	}
	c.forfeit(n)
	c.adopt(n, promised)
	if !n.waiting {
		return
	}
	n.attempt = nil
	n.lostAt = now.Add(c.cfg.Lost)
	c.broadcast(c.request(n, true), &c.stats.Repeats)
}

// adopt promises a new epoch: from now on this node rejects all tokens of lower epochs, including its own token. A
// waiting request gets a new number, because the token of the new epoch may count the old number as satisfied.
func (c *Core) adopt(n *name, epoch uint64) {
	if n.waiting {
		c.number(n)
	}
	n.promised = epoch
	n.place, n.token = elsewhere, token{}
	n.untold = nil
	c.change(n)
}
