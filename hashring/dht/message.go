package dht

import (
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/enum"
	"github.com/coterie-go/coterie/internal/wire"
)

const format = 1

type kind uint8

const (
	ping     kind = iota // asks for a sign of life
	find                 // asks for the next hops toward a key
	state                // asks for the neighbours
	notify               // offers the sender as Chord's predecessor
	response             // answers any of them
)

// terms are the settings that two nodes must share: the letter of the protocol, Size and Dimensions.
type terms [3]byte

type message struct {
	kind     kind
	number   uint64 // pairs a response with its request
	key      Key
	final    bool // the search ends at the sender
	contacts []contact
	regions  []region // in CAN: the region of the sender, then the region of each contact
}

func (m *message) encode(t terms) []byte {
	b := append(make([]byte, 0, 64), format, t[0], t[1], t[2], byte(m.kind))
	b = wire.AppendBool(wire.AppendUint64(wire.AppendUint64(b, m.number), uint64(m.key)), m.final)
	b = wire.AppendUvarint(b, uint64(len(m.contacts)))
	for _, c := range m.contacts {
		b = wire.AppendString(b, c.id)
	}
	b = wire.AppendBool(b, m.regions != nil)
	for _, r := range m.regions {
		b = wire.AppendUint64(wire.AppendUint64(b, uint64(r.first)), uint64(r.last))
	}
	return b
}

func (p *peer) decode(payload []byte) (*message, error) {
	r := wire.NewReader(payload)
	if _, err := r.Format(format, "dht message"); err != nil {
		return nil, err
	}
	if t := (terms{r.Byte(), r.Byte(), r.Byte()}); t != p.terms {
		r.Fail("the sender's protocol, Size and Dimensions are %v, not %v", t, p.terms)
	}
	m := &message{kind: kind(r.Int(int(response))), number: r.Uint64(), key: Key(r.Uint64()), final: r.Bool()}
	m.contacts = make([]contact, r.Int(p.rules.maxContacts()))
	for i := range m.contacts {
		if m.contacts[i] = contactOf(coterie.NodeID(r.String())); badName(m.contacts[i].id) {
			r.Fail("a name is empty or too long")
		}
	}
	if r.Bool() {
		m.regions = make([]region, 1+len(m.contacts))
	}
	for i := range m.regions {
		if m.regions[i] = (region{Key(r.Uint64()), Key(r.Uint64())}); m.regions[i].first > m.regions[i].last {
			r.Fail("a region is empty")
		}
	}
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("dht: %w", err)
	}
	return m, nil
}

// Describe implements [coterie.Describer].
func (p *peer) Describe(payload []byte) string {
	m, err := p.decode(payload)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%s key=%x final=%t %v", enum.Name(m.kind, "Ping", "Find", "State", "Notify", "Answer"), m.key, m.final, names(m.contacts))
}

func names(contacts []contact) []coterie.NodeID {
	ids := make([]coterie.NodeID, len(contacts))
	for i, c := range contacts {
		ids[i] = c.id
	}
	return ids
}
