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
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// Terms compares the settings and the limits of the replicas' state machines. No decision rests on f replicas or fewer.
//   - If more than f peers announce other settings, a correct replica has other settings. This replica then refuses to work.
//   - If all replicas announce, all know the command that sets limits. If a quorum also has the limits of this replica, that
//     command will get its votes. Only then may the runtime propose it, because a refused request blocks all later ones.
//   - If all replicas announce, all can read the entry that begins an epoch.
//
// An announcement is signed, and repeats a number that the receiver has chosen at its start. So no replica can forge one, or
// use an old one again. It travels as a piece of the snapshot 0, which earlier releases ignore without a warning.
//
// Terms emits replica.Consent, replica.Unanimous and replica.Mismatch. It does nothing without a state machine.
type Terms struct {
	group *Group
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
	refusal   error
}

// streak is the time since which a condition on the announcements holds. It is zero while the condition does not hold.
type streak struct{ since time.Time }

// confirmed reports whether the condition holds, and each peer has announced again since it began to hold. Thus all replicas
// have run this release at one moment. The peer that was silent for longest was heard at oldest.
func (s *streak) confirmed(holds bool, now, oldest time.Time) bool {
	if !holds {
		s.since = time.Time{}
	} else if s.since.IsZero() {
		s.since = now
	}
	return holds && !oldest.Before(s.since)
}

// announcement is: format byte | the fields in this order | signature.
type announcement struct {
	nonce, echo uint64 // of the sender's incarnation, and of the receiver's
	limits      []byte // the digest of the command that sets them; empty if there is no such command
	settings    replica.Settings
}

type termsPeer struct {
	nonce    uint64
	payload  []byte // for the peer; nil if it must be signed again
	said     []byte // the last announcement with the right echo
	heard    time.Time
	limits   []byte
	mismatch error // of the settings
	checks   int   // of signatures, in this interval
}

const (
	termsFormat     = 1
	termsInterval   = time.Second       // between two announcements
	termsLife       = 3 * termsInterval // then the peer may have gone back to an earlier release
	maxTermsChecks  = 4                 // so that a Byzantine peer cannot keep the Core busy
	maxAnnouncement = 64 << 10
)

// NewTerms returns the Terms of a replica. The application has applied nothing yet, and may be nil.
func NewTerms(g *Group, me int, key ed25519.PrivateKey, app coterie.StateMachine, out *coterie.Outbox, wrap func([]byte) []byte) *Terms {
	t, m := &Terms{group: g, key: key, me: me, out: out, wrap: wrap}, replica.Find(app)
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

// Start takes a number that no earlier incarnation of this replica had. It comes before Step and Ready.
func (t *Terms) Start(nonce uint64) { t.own.nonce = nonce }

// Refusal returns why this replica must take no calls and no other messages of its peers, or nil.
func (t *Terms) Refusal() error { return t.refusal }

// Ready repeats the announcements. Call it in each Ready.
func (t *Terms) Ready(now time.Time) {
	if t.peers == nil {
		return
	}
	if !now.Before(t.sendAt) {
		t.sendAt = now.Add(termsInterval)
		for i := range t.peers {
			if t.peers[i].checks = 0; i != t.me {
				t.send(i)
			}
		}
		t.judge(now)
	}
	t.out.Wake(t.sendAt)
}

func (t *Terms) send(to int) {
	p := &t.peers[to]
	if p.payload == nil {
		b := wire.AppendUint64(wire.AppendUint64([]byte{termsFormat}, t.own.nonce), p.nonce)
		b = t.own.settings.Append(wire.AppendBytes(b, t.own.limits))
		p.payload = t.wrap(append(b, t.group.Sign(t.key, termsText(to, b))...))
	}
	t.out.Send(t.group.IDs[to], p.payload)
}

// termsText is the signed text of an announcement. No other signed text begins with this byte.
func termsText(to int, unsigned []byte) []byte { return append([]byte{0xff, byte(to)}, unsigned...) }

// Step takes an announcement.
func (t *Terms) Step(now time.Time, from int, data []byte) error {
	if t.peers == nil || from == t.me {
		return nil
	}
	p := &t.peers[from]
	if p.said == nil || !bytes.Equal(data, p.said) {
		if p.checks++; p.checks > maxTermsChecks {
			return nil
		}
		a, err := t.read(from, data)
		if err != nil {
			return fmt.Errorf("announcement of settings: %w", err)
		}
		if a.nonce != p.nonce {
			p.nonce, p.payload = a.nonce, nil
			t.send(from)
		}
		if a.echo != t.own.nonce {
			return nil
		}
		p.said, p.limits = bytes.Clone(data), bytes.Clone(a.limits)
		t.compare(from, a)
	}
	p.heard = now
	t.judge(now)
	return nil
}

func (t *Terms) read(from int, data []byte) (a announcement, err error) {
	if len(data) <= ed25519.SignatureSize || len(data) > maxAnnouncement {
		return a, fmt.Errorf("%w: %d bytes", wire.ErrMalformed, len(data))
	}
	unsigned, signature := data[:len(data)-ed25519.SignatureSize], data[len(data)-ed25519.SignatureSize:]
	r := wire.NewReader(unsigned)
	_, err = r.Format(termsFormat, "announcement")
	a = announcement{nonce: r.Uint64(), echo: r.Uint64(), limits: r.Bytes(), settings: replica.ReadSettings(&r)}
	if err := cmp.Or(err, r.Done()); err != nil {
		return a, err
	}
	return a, t.group.Verify(from, termsText(t.me, unsigned), signature)
}

// compare reports the differences to a peer, and decides on the refusal.
func (t *Terms) compare(from int, a announcement) {
	p, peer := &t.peers[from], t.group.IDs[from]
	p.mismatch = nil
	if name, differs := t.own.settings.Differs(a.settings); differs {
		p.mismatch = fmt.Errorf("%s is %q on %s, but %.64q on %s: give all replicas the same value, and restart the corrected replica",
			name, t.own.settings[name], t.group.IDs[t.me], a.settings[name], peer)
		t.out.Emit(replica.Mismatch{Peer: peer, Err: p.mismatch})
	} else if !bytes.Equal(a.limits, t.own.limits) {
		t.out.Emit(replica.Mismatch{Peer: peer, Err: fmt.Errorf("the peer has other limits; "+
			"the limits in the log count, and change when all replicas run and %d have the same", t.group.Quorum)})
	}
	t.refusal = nil
	others := slices.DeleteFunc(slices.Clone(t.peers), func(p termsPeer) bool { return p.mismatch == nil })
	if len(others) > t.group.Faulty {
		t.refusal = fmt.Errorf("call refused, because the settings of %d replicas differ: %w", len(others), others[0].mismatch)
	}
}

// judge tells the runtime whether it may propose epochs, and its limits.
func (t *Terms) judge(now time.Time) {
	equal, oldest := 1, now
	for i, p := range t.peers {
		if i == t.me {
			continue
		}
		if p.heard.Before(oldest) {
			oldest = p.heard
		}
		if p.mismatch == nil && bytes.Equal(p.limits, t.own.limits) {
			equal++
		}
	}
	all := now.Sub(oldest) < termsLife
	if !t.unanimous && t.complete.confirmed(all, now, oldest) {
		t.unanimous = true
		t.out.Emit(replica.Unanimous{})
	}
	fits := all && t.own.limits != nil && equal >= t.group.Quorum
	if consent := replica.Consent(t.fitting.confirmed(fits, now, oldest)); consent != t.consent {
		t.consent = consent
		t.out.Emit(consent)
	}
}
