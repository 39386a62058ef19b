package greeting

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// replaceDisk takes b from a wipe to its proof, and returns its handshakes. With deliver, a gets them at once.
func (p *pair) replaceDisk(deliver bool) (sent [][]byte) {
	talk := func() {
		for range 4 {
			for _, e := range p.flush("b") {
				sent = append(sent, e.Payload)
				if deliver {
					p.deliverLate(e.Payload)
				}
			}
			p.sendHandshake("a")
		}
	}
	p.start("b", stored{lost: true})
	talk()
	p.prove(nil)
	talk()
	return sent
}

func (p *pair) deliverLate(payloads ...[]byte) {
	a := p.nodes["a"]
	for _, payload := range payloads {
		_, err := a.Step("b", payload, p.position, &a.out)
		require.NoError(p.t, err)
	}
}

func TestLateHandshakesCondemnNoHealthyDisk(t *testing.T) {
	for _, test := range []struct {
		name                    string
		metPrevious, metCurrent bool
	}{{"repeated", true, true}, {"overtaken", false, true}, {"both disks missed", false, false}} {
		t.Run(test.name, func(t *testing.T) {
			p := newPair(t)
			late := p.replaceDisk(test.metPrevious)
			p.replaceDisk(test.metCurrent)
			p.position += 10
			p.deliverLate(late...)
			p.wait()
			p.talk()
			require.Equal(t, Open, p.verdict(p.sealed()))
			require.Zero(t, p.nodes["b"].Accusers())
		})
	}
}

func TestProofOfAnUnknownDiskStaysUnused(t *testing.T) {
	p := newPair(t)
	late := p.replaceDisk(true)
	p.replaceDisk(true)
	a := p.start("a", stored{})
	a.Say(Passing(p.rand), false) // without a group, a remembers no disk
	p.talk()
	p.deliverLate(late...)
	a.Say(a.disk.Directory, false)
	p.talk()
	require.Zero(t, p.nodes["b"].Accusers())
}

func TestVerdictOfANonMemberCountsOnlyForTheNewestHandshake(t *testing.T) {
	p := newPair(t)
	b := p.start("b", stored{})
	p.sendHandshake("b")
	verdict := p.flush("a")[0].Payload
	b.SetPeers()
	for _, want := range []Disk{OtherDisk, UnknownDisk} {
		r, err := b.Step("a", verdict, 0, &b.out)
		require.NoError(t, err)
		require.Equal(t, want, r.Ours)
		b.Prove(1)
	}
}
