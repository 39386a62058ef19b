package agreement

import (
	"bytes"
	"crypto/ed25519"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/keyring"
	"github.com/coterie-go/coterie/internal/valid"
)

// DolevStrong is one node of Dolev and Strong's signed broadcast. In round r it takes a value only with at least r different
// signatures, the sender's first. It signs and relays the first two values. If it ends with exactly one value, it decides that
// value, and otherwise Config.Default.
//
// It trusts that its messages have passed [DolevStrong.Verify]. Only Verify is safe for concurrent use.
type DolevStrong struct {
	rounds
	group     *keyring.Group
	extracted [][]byte
}

// NewDolevStrong returns one node of at most 256. The error names the wrong fields.
func NewDolevStrong(cfg Config) (*DolevStrong, error) {
	c, voters := new(DolevStrong), map[coterie.NodeID]string{}
	var err error
	c.rounds, err = newRounds(cfg, 1, c)
	v := valid.New("agreement: Config.", err)
	for _, id := range cfg.Nodes {
		if voters[id] = ""; len(cfg.Keys[id]) != ed25519.PublicKeySize {
			v.Fail("Keys has no public key for %q", id)
		}
	}
	keyring.ValidateKey(cfg.ID, cfg.Key, cfg.Keys, v.Fail)
	if err := v.Err(); err != nil {
		return nil, err
	}
	c.signatureBytes = ed25519.SignatureSize
	c.group = keyring.NewGroup("dolev-strong", fmt.Sprintf("%d %s", cfg.Start.UnixNano(), cfg.Sender), voters, cfg.Keys)
	c.group.EnableCache()
	return c, nil
}

// Verify returns an error unless each node of the message's path has signed the value. Use it as sim.Node.Check or
// host.Config.Check.
func (c *DolevStrong) Verify(_ coterie.NodeID, payload []byte) error {
	m, err := c.decode(payload)
	if err != nil {
		return err
	}
	for i, node := range m.path {
		if err := c.group.Verify(int(node), m.value, m.signatures[i*ed25519.SignatureSize:][:ed25519.SignatureSize]); err != nil {
			return fmt.Errorf("agreement: %w", err)
		}
	}
	return nil
}

// take keeps at most two values, because two prove that the sender is faulty.
func (c *DolevStrong) take(m relayed) bool {
	isNew := len(c.extracted) == 0 || len(c.extracted) == 1 && !bytes.Equal(c.extracted[0], m.value)
	if isNew {
		c.extracted = append(c.extracted, m.value)
	}
	return isNew
}

func (c *DolevStrong) sign(value []byte) []byte { return c.group.Sign(c.cfg.Key, value) }

func (c *DolevStrong) choose() []byte {
	if len(c.extracted) == 1 {
		return c.extracted[0]
	}
	return c.cfg.Default
}
