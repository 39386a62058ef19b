package signed

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/keyring"
	"github.com/coterie-go/coterie/internal/replica"
)

// Terms compares the settings and the limits of the replicas' state machines. No decision rests on f replicas or fewer.
//   - If more than f peers announce other settings, a correct replica has other settings. This replica then refuses to work.
//   - Until the log has limits, each replica decides by its own limits. So the limits are such a setting, until all replicas
//     have run with equal limits, or the limits are the first command of the log.
//   - If all replicas announce, all know the command that sets limits. If a quorum also has the limits of this replica, that
//     command will get its votes. Only then may the runtime propose it, because a rejected request blocks all later ones.
//   - If all replicas announce, all can read the entry that begins an epoch.
//   - If all replicas announce the rules of this replica's state machine, the runtime may switch them on.
//
// Terms emits replica.Consent, replica.Unanimous, replica.Agreed and replica.Warning. It does nothing without a state machine.
type Terms struct {
	group *keyring.Group
	key   ed25519.PrivateKey
	me    int
	out   *coterie.Outbox
	wrap  func(announcement []byte) (payload []byte)

	own       announcement
	peers     []termsPeer // nil without a state machine
	sendAt    time.Time
	complete  streak // all peers announce
	fitting   streak // the announcements permit a proposal of the limits
	unanimous bool   // replica.Unanimous was emitted
	consent   replica.Consent
	rejection error
	unequal   []coterie.NodeID // the peers with other limits
	rules     replica.Upgrade  // only reports the peers without these rules
	ruled     streak           // all peers announce the same rules
	agreed    bool             // replica.Agreed was emitted

	blank       uint64 // the log has no command of the application through this index
	limitsFirst bool   // its first such command sets the limits of this replica

	sessions    streak // as fitting, for the limits of the sessions
	sessionsFit bool   // that streak is confirmed
	sessionsDue bool   // the replica has not proposed its limits since that confirmation

	gate   *gate // nil without Run
	accept bool
	early  [][]byte // for StepEarly
}

// streak is the time since which a condition on the announcements holds. It is zero while the condition does not hold.
type streak struct{ since time.Time }

// confirmed reports whether the condition holds, and each peer has announced again since it began to hold. Thus all replicas
// have met the condition at one moment. The peer that was silent for longest was heard at oldest.
func (s *streak) confirmed(holds bool, now, oldest time.Time) bool {
	if !holds {
		s.since = time.Time{}
	} else if s.since.IsZero() {
		s.since = now
	}
	return holds && !oldest.Before(s.since)
}

// termsPeer is the state of the announcements to one peer and from it.
type termsPeer struct {
	met     uint64 // incarnations of the peer; each one changes the challenge
	echo    uint64 // the peer's challenge
	letter  []byte // for the peer
	payload []byte // for the peer; nil if it must be signed again
	due     bool   // the payload leaves in this batch

	said     announcement // the peer's newest fresh announcement
	unread   bool         // the gate has not got its letter
	heard    time.Time
	mismatch error // the difference in the settings
	letters  int   // the letters that the gate has got in this interval
}

const (
	termsInterval = time.Second       // between two announcements
	termsLifetime = 3 * termsInterval // after this time the peer may have restarted with another program
	maxLetters    = 16                // the letters of one peer in an interval, because a letter can cost a record
)

// NewTerms returns the Terms of a replica. The application has applied nothing yet, and may be nil.
func NewTerms(g *keyring.Group, me int, key ed25519.PrivateKey, app coterie.StateMachine, out *coterie.Outbox, wrap func([]byte) []byte) *Terms {
	t, m := &Terms{group: g, key: key, me: me, out: out, wrap: wrap}, replica.Find(app)
	t.rules = replica.RulesOf(app)
	t.own.rules = uint64(max(m.Rules, 0))
	if m.Settings != nil {
		t.own.settings = m.Settings()
	}
	if m.Settle != nil && m.CheckSettle != nil {
		sum := sha256.Sum256(m.Settle())
		t.own.limits = sum[:]
	}
	if app != nil {
		t.peers = make([]termsPeer, len(g.IDs))
	}
	return t
}

// Start takes a number that no earlier incarnation of this replica had. It comes after the replay, and before Step and Ready.
func (t *Terms) Start(incarnation uint64) {
	t.own.incarnation += incarnation
	if t.gate != nil {
		t.gate.start()
	}
}

// Refusal returns why this replica must take no calls, or nil.
func (t *Terms) Refusal() error {
	if t.rejection == nil && t.bootstrapping() && len(t.unequal) > t.group.Faulty {
		return fmt.Errorf("call refused, because the state machines of %q have other limits, and the log does not begin with limits: "+
			"run all replicas with the same Config once", t.unequal)
	}
	return cmp.Or(t.rejection, t.refusedByGate())
}

// Ignores reports whether this replica must take only the announcements of a replica.
func (t *Terms) Ignores(from int) bool {
	return from != t.me && (t.Refusal() != nil || (t.bootstrapping() && t.hasOtherLimits(&t.peers[from])))
}

// Ready sends the announcements that have changed, and repeats all of them from time to time. Call it in each Ready.
func (t *Terms) Ready(now time.Time) {
	if t.peers == nil {
		return
	}
	if t.gate != nil {
		if t.bootstrapping() && t.limitsAgree() {
			t.gate.agreeOnLimits()
		}
		t.postLetters(t.gate.takeLetters(now))
	}
	repeat := !now.Before(t.sendAt)
	if repeat {
		t.sendAt = now.Add(termsInterval)
		t.judge(now)
	}
	for i := range t.peers {
		p := &t.peers[i]
		if repeat {
			p.letters = 0
		}
		if i != t.me && (repeat || p.due) {
			t.send(i)
		}
	}
	t.out.Wake(t.sendAt)
}

// challenge returns the number that the next incarnation of a peer must repeat.
func (t *Terms) challenge(p *termsPeer) uint64 { return t.own.incarnation + p.met<<32 }

func (t *Terms) send(to int) {
	p := &t.peers[to]
	if p.payload == nil {
		p.payload = t.announce(to, p.echo)
	}
	p.due = false
	t.out.Send(t.group.IDs[to], p.payload)
}

// announce returns the payload of a new announcement.
func (t *Terms) announce(to int, echo uint64) []byte {
	t.own.serial++
	a, p := t.own, &t.peers[to]
	a.to, a.challenge, a.echo, a.letter = to, t.challenge(p), echo, p.letter
	return t.wrap(a.sign(t.group, t.key))
}

// Step takes an announcement that has passed CheckAnnouncement. The replica has executed the log through a position.
func (t *Terms) Step(now time.Time, from int, data []byte, position uint64) error {
	if t.peers == nil || from == t.me {
		return nil
	}
	a, err := readAnnouncement(bytes.Clone(data))
	p := &t.peers[from]
	if err != nil || a.to != t.me || !t.fresh(from, &a) {
		return err
	}
	if a.incarnation != p.said.incarnation || a.serial != p.said.serial {
		p.said, p.unread = a, true
		t.compare(from)
	}
	if p.unread && p.letters < maxLetters {
		p.letters, p.unread = p.letters+1, false
		err = t.takeLetter(from, a.letter, position)
	}
	p.heard = now
	t.judge(now)
	return err
}

// fresh reports whether no later announcement of the peer was taken before.
//
// An announcement of an unknown incarnation without the challenge may be a first one, or an old one. It gets a response of its
// own, so that old announcements cannot displace the response to the first one.
func (t *Terms) fresh(from int, a *announcement) bool {
	p := &t.peers[from]
	switch {
	case p.met > 0 && a.incarnation == p.said.incarnation:
		if a.serial < p.said.serial {
			return false
		}
	case a.echo == t.challenge(p):
		p.met, p.payload = p.met+1, nil
		// The peer may have run with other rules or limits in between.
		t.complete, t.fitting, t.sessions, t.ruled = streak{}, streak{}, streak{}, streak{}
	default:
		t.out.Send(t.group.IDs[from], t.announce(from, a.challenge))
		p.payload = nil // its serial is outdated now
		return false
	}
	if a.challenge != p.echo {
		p.echo, p.payload, p.due = a.challenge, nil, true
	}
	return true
}

// compare reports the differences to a peer, and decides on the rejection.
func (t *Terms) compare(from int) {
	p, peer := &t.peers[from], t.group.IDs[from]
	const text = "the state machine of a peer differs in its settings"
	p.mismatch = nil
	if name, differs := t.own.settings.Differs(p.said.settings); differs {
		p.mismatch = fmt.Errorf("%s is %q on %s, but %.64q on %s: give all replicas the same value, and restart the corrected replica",
			name, t.own.settings[name], t.group.IDs[t.me], p.said.settings[name], peer)
		t.out.Emit(replica.Warning{Text: text, Peer: peer, Err: p.mismatch})
	} else if !bytes.Equal(p.said.limits, t.own.limits) || !bytes.Equal(p.said.sessions, t.own.sessions) {
		t.out.Emit(replica.Warning{Text: text, Peer: peer, Err: fmt.Errorf("the peer has other limits, of its state or its sessions; "+
			"the limits in the log count, and change when all replicas run and %d have the same", t.group.Quorum)})
	}
	t.rejection = nil
	others := slices.DeleteFunc(slices.Clone(t.peers), func(p termsPeer) bool { return p.mismatch == nil })
	if len(others) > t.group.Faulty {
		t.rejection = fmt.Errorf("call refused, because the settings of %d replicas differ: %w", len(others), others[0].mismatch)
	}
	t.unequal = t.peersWhere(t.hasOtherLimits)
	t.rules.Report(func(string) []coterie.NodeID {
		return t.peersWhere(func(p *termsPeer) bool { return p.said.rules != t.own.rules })
	}, nil)
}

// Commit takes the committed entries from an index on. It looks for the first command of the application.
func (t *Terms) Commit(index uint64, entries []consensus.Entry) {
	const plainKind, sessionKind = 1, 2 // the first bytes of the driver's envelopes
	if index != t.blank+1 {
		return
	}
	for _, e := range entries {
		if !e.Internal && len(e.Command) > limitsAt && (e.Command[0] == plainKind || e.Command[0] == sessionKind) {
			sum := sha256.Sum256(executed(e.Command[limitsAt:]))
			t.limitsFirst = e.Command[0] == plainKind && bytes.Equal(sum[:], t.own.limits)
			return
		}
		t.blank++
	}
}

// bootstrapping reports whether unequal limits could still give unequal states. The gate's record keeps the end of that time.
func (t *Terms) bootstrapping() bool { return t.gate != nil && !t.gate.limitsAgreed() }

// limitsAgree reports whether all replicas run with equal limits, or under a log that begins with limits.
// A replica that has lost its disk learns it from f+1 peers, of which one is correct.
func (t *Terms) limitsAgree() bool {
	if t.gate.SettledPeers() > t.group.Faulty {
		return true
	}
	return t.gate.AllAnswered() && (len(t.unequal) == 0 || t.limitsFirst)
}

func (t *Terms) hasOtherLimits(p *termsPeer) bool {
	return t.own.limits != nil && len(p.said.limits) > 0 && !bytes.Equal(p.said.limits, t.own.limits)
}

func (t *Terms) peersWhere(holds func(*termsPeer) bool) (ids []coterie.NodeID) {
	for i := range t.peers {
		if i != t.me && holds(&t.peers[i]) {
			ids = append(ids, t.group.IDs[i])
		}
	}
	return ids
}

// judge tells the runtime whether it may propose epochs, its rules, and its limits.
func (t *Terms) judge(now time.Time) {
	equal, equalSessions, oldest, sameRules := 1, 1, now, t.own.rules > 0
	for i, p := range t.peers {
		if i == t.me {
			continue
		}
		if p.heard.Before(oldest) {
			oldest = p.heard
		}
		if p.mismatch == nil && bytes.Equal(p.said.limits, t.own.limits) {
			equal++
		}
		if t.sameSessions(i) {
			equalSessions++
		}
		sameRules = sameRules && p.said.rules == t.own.rules
	}
	all := now.Sub(oldest) < termsLifetime
	if !t.unanimous && t.complete.confirmed(all, now, oldest) {
		t.unanimous = true
		t.out.Emit(replica.Unanimous{})
	}
	if !t.agreed && t.ruled.confirmed(all && sameRules, now, oldest) {
		t.agreed = true
		t.out.Emit(replica.Agreed{Leaderless: true})
	}
	fits := all && t.own.limits != nil && equal >= t.group.Quorum
	if consent := replica.Consent(t.fitting.confirmed(fits, now, oldest)); consent != t.consent {
		t.consent = consent
		t.out.Emit(consent)
	}
	if fits = t.sessions.confirmed(all && t.own.sessions != nil && equalSessions >= t.group.Quorum, now, oldest); fits != t.sessionsFit {
		t.sessionsFit, t.sessionsDue = fits, fits
	}
}
