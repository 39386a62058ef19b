package tcp

import (
	"context"
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
)

const bothRemedies = "set TLS, or set Insecure"

func TestPlainNodeDoesNotStartBeyondTheLoopback(t *testing.T) {
	for _, address := range []string{":0", "0.0.0.0:0", "192.0.2.7:7000"} {
		_, err := Start(Config{ID: "a", Listen: address})
		require.ErrorContains(t, err, "Config.Listen: "+address)
		require.ErrorContains(t, err, bothRemedies)
	}
}

// route says how the connections between two nodes look.
type route struct {
	sender, receiver Config
	farForSender     bool
	farForReceiver   bool
	ownTLS           bool // Listener and Dial bring TLS
}

// send returns whether a payload from a reaches b, and the logs of both.
func (r route) send(t *testing.T, identity func(coterie.NodeID) *transport.Identity) (arrived bool, senderLog, receiverLog string) {
	var p pipes
	var logs [2]journal
	r.receiver.ID, r.receiver.Peers, r.receiver.Log = "b", peers("a"), logs[1].logger()
	r.receiver.Listener = p.listen("b:1")
	if r.farForReceiver {
		r.receiver.Listener = testkit.Outward(r.receiver.Listener)
	}
	if r.ownTLS {
		r.receiver.Listener = tls.NewListener(r.receiver.Listener, identity("b").ServerTLS())
	}
	r.sender.ID, r.sender.Peers, r.sender.Log = "a", peers("b"), logs[0].logger()
	r.sender.Listener = p.listen("a:1")
	r.sender.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := p.dial(ctx, address)
		if err == nil && r.farForSender {
			conn = testkit.Far(conn)
		}
		if err == nil && r.ownTLS {
			conn = tls.Client(conn, identity("a").ClientTLS("b"))
		}
		return conn, err
	}
	receiver, err := Start(r.receiver)
	require.NoError(t, err)
	defer func() { require.NoError(t, receiver.Close()) }()
	sender, err := Start(r.sender)
	require.NoError(t, err)
	defer func() { require.NoError(t, sender.Close()) }()

	heard := make(chan struct{}, 1)
	receiver.Receive(func(coterie.NodeID, []byte) { heard <- struct{}{} })
	require.NoError(t, sender.Send("b", []byte("hello")))
	time.Sleep(time.Second)
	return len(heard) == 1, logs[0].String(), logs[1].String()
}

func TestConnectionBeyondTheLoopbackNeedsTLSOrInsecure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := mustCA(t)
		identity := func(id coterie.NodeID) *transport.Identity { return mustIdentity(t, ca, id) }

		arrived, senderLog, receiverLog := route{farForReceiver: true}.send(t, identity)
		require.False(t, arrived, "the receiver has taken a stranger's payload")
		require.Regexp(t, "WARN.*"+bothRemedies, receiverLog)
		require.Regexp(t, "WARN.*"+bothRemedies, senderLog)

		arrived, senderLog, _ = route{farForSender: true}.send(t, identity)
		require.False(t, arrived, "the sender has sent in the clear")
		require.Regexp(t, "WARN.*"+bothRemedies, senderLog)

		for name, r := range map[string]route{
			"Insecure": {sender: Config{Insecure: true}, receiver: Config{Insecure: true}},
			"TLS":      {sender: Config{TLS: identity("a")}, receiver: Config{TLS: identity("b")}},
			"own TLS":  {ownTLS: true},
		} {
			r.farForSender, r.farForReceiver = true, true
			arrived, _, _ = r.send(t, identity)
			require.True(t, arrived, name)
		}
	})
}

func TestInsecureDoesNotSwitchTLSOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := route{sender: Config{Insecure: true}, receiver: Config{Insecure: true, TLS: mustIdentity(t, mustCA(t), "b")}}
		arrived, _, _ := r.send(t, nil)
		require.False(t, arrived)
	})
}
