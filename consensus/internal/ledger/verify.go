package ledger

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/signed"
)

// ErrProof is wrapped by the error for a message whose signature or certificate does not hold.
var ErrProof = errors.New("proof does not hold")

// Check returns an error unless a message is well formed, comes from a replica, and has only valid signatures and certificates.
// If wall is not zero, Check also refuses to order requests of clients whose clocks are far ahead of wall.
func (g *Group) Check(wall time.Time, from coterie.NodeID, payload []byte) error {
	p, err := g.decode(from, payload)
	if err != nil {
		return err
	}
	if p.kind == kindStatus && p.limits != g.limits {
		return fmt.Errorf("%s: the Config of %q has %+v, but this replica has %+v; make them equal",
			g.rules.Name, from, p.limits, g.limits)
	}
	if err := g.checkProofs(wall, &p); err != nil {
		return fmt.Errorf("%s: %w: %w", g.rules.Name, ErrProof, err)
	}
	return nil
}

func (g *Group) checkProofs(wall time.Time, p *packet) error {
	if v := &p.Vote; v.Phase != 0 {
		if err := g.Verify(v.Signature.From, v.Append(nil), v.Signature.Bytes[:]); err != nil {
			return err
		}
	}
	certificates := []Certificate{p.Certificate, p.checkpoint.tip, p.checkpoint.proof}
	for _, m := range p.blocks {
		certificates = append(certificates, m.Certificate)
	}
	for _, c := range certificates {
		if err := g.checkCertificate(c); err != nil {
			return err
		}
	}
	switch {
	case p.kind == kindChunk && p.height == 0:
		return signed.CheckAnnouncement(g.Group, p.sender, p.data)
	case p.request != nil:
		return g.checkRequests(wall, []*Request{p.request})
	case p.Block != nil && p.Certificate.Digest != p.Block.Digest: // correct replicas have checked each certified block
		return g.checkRequests(wall, p.Block.Requests)
	}
	return nil
}

func (g *Group) checkCertificate(c Certificate) error {
	if c.Phase == 0 {
		return nil
	}
	needed := g.Quorum
	if c.Phase == attest {
		needed = g.Faulty + 1
	}
	if len(c.Signatures) < needed {
		return fmt.Errorf("a certificate has %d signatures and needs %d", len(c.Signatures), needed)
	}
	text := c.Append(nil)
	for i, s := range c.Signatures {
		if i > 0 && s.From <= c.Signatures[i-1].From {
			return fmt.Errorf("signer %s is repeated or out of order", g.IDs[s.From])
		}
		if err := g.Verify(s.From, text, s.Bytes[:]); err != nil {
			return err
		}
	}
	return nil
}

func (g *Group) checkRequests(wall time.Time, requests []*Request) error {
	size := 0
	for _, q := range requests {
		if size += len(q.raw); size > g.limits.blockBytes() {
			return fmt.Errorf("requests of %d bytes, over %d", size, g.limits.blockBytes())
		}
		for _, command := range q.commands {
			if err := g.checkCommand(command); err != nil {
				return err
			}
		}
		if !wall.IsZero() {
			if err := signed.CheckFuture(wall, q.commands); err != nil {
				return err
			}
		}
		unsigned := q.raw[:len(q.raw)-1-ed25519.SignatureSize]
		if err := g.Verify(q.signature.From, requestText(unsigned), q.signature.Bytes[:]); err != nil {
			return err
		}
	}
	return nil
}

// checkCommand also rejects a command of a newer version, which would stop each replica that applies it, and a
// command that the application rejects.
func (g *Group) checkCommand(command []byte) error {
	if len(command) > g.limits.MaxCommandBytes {
		if size := signed.BodyBytes(command); size > g.limits.MaxCommandBytes {
			return fmt.Errorf("%s: command %w: %d bytes, Config.MaxCommandBytes is %d",
				g.rules.Name, coterie.ErrTooLarge, size, g.limits.MaxCommandBytes)
		}
	}
	if err := consensus.CheckCommand(command); err != nil {
		return err
	}
	return g.app.Check(command)
}

// Verifier checks the messages of a Core that runs without a Node. It is safe for concurrent use.
type Verifier struct{ group *Group }

// NewVerifier returns the Verifier of a group.
func NewVerifier(rules Rules, cfg Config) (*Verifier, error) {
	g, err := NewGroup(rules, cfg)
	if err != nil {
		return nil, err
	}
	return &Verifier{g}, nil
}

// Verify returns an error unless a message is well formed, comes from a replica, and has only valid signatures and certificates.
func (v *Verifier) Verify(from coterie.NodeID, payload []byte) error {
	return v.group.Check(time.Time{}, from, payload)
}
