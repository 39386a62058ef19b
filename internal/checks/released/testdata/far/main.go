// Command far is one machine with a Raft node on tcp, and a member of swim on udp. It must compile with release 7.
// Its sockets are on the loopback, but they report other addresses.
//
//	far SETTINGS DIRECTORY ID ADDRESS_A ADDRESS_B ADDRESS_C
//
// SETTINGS is a JSON object with further fields for each Config. For the line "ROUND MEMBERS" the command publishes the round
// as its metadata, and waits until so many live members have published it. Then it writes a key, and prints the revision.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
	"github.com/coterie-go/coterie/transport/udp"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

// configured adds the settings to a Config. It skips the fields that the Config lacks.
func configured[Config any](cfg Config) Config {
	check(json.Unmarshal([]byte(os.Args[1]), &cfg))
	return cfg
}

var label = net.IPv4(192, 0, 2, 7) // from the range for documentation; nothing is sent there

type (
	farListener struct{ net.Listener }
	farConn     struct{ net.Conn }
	farSocket   struct{ *net.UDPConn }
)

func (l farListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return farConn{conn}, err
}

func dialFar(ctx context.Context, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	return farConn{conn}, err
}

func (farConn) RemoteAddr() net.Addr  { return &net.TCPAddr{IP: label, Port: 7000} }
func (farSocket) LocalAddr() net.Addr { return &net.UDPAddr{IP: label, Port: 7946} }

func startMember(id coterie.NodeID, addresses map[coterie.NodeID]string) *swim.Node {
	socket := must(net.ListenPacket("udp", addresses[id])).(*net.UDPConn)
	link := must(udp.Start(configured(udp.Config{ID: id, Conn: farSocket{socket}, Peers: addresses})))
	return must(swim.Start(configured(swim.Config{
		ID: id, Address: addresses[id], Transport: link, Seeds: []coterie.NodeID{"a", "b", "c"}, ProbeInterval: 100 * time.Millisecond,
	})))
}

func startStore(id coterie.NodeID, addresses map[coterie.NodeID]string) *kv.Client {
	listener := farListener{must(net.Listen("tcp", addresses[id]))}
	link := must(tcp.Start(configured(tcp.Config{ID: id, Listener: listener, Dial: dialFar, Peers: addresses})))
	node := must(raft.Start(raft.Config{
		ID: id, Voters: addresses, Dir: filepath.Join(os.Args[2], string(id)), StateMachine: must(kv.New(kv.Config{})),
		Transport: transport.NewMux(link).Channel(0), ElectionTimeout: 300 * time.Millisecond,
	}))
	return must(kv.NewClient(kv.ClientConfig{Replica: node}))
}

func main() {
	ctx := context.Background()
	id := coterie.NodeID(os.Args[3])
	addresses := map[coterie.NodeID]string{"a": os.Args[4], "b": os.Args[5], "c": os.Args[6]}
	member := startMember(id, addresses)
	store := startStore(id, addresses)
	for {
		var round string
		var members int
		must(fmt.Scan(&round, &members))
		check(member.Update(ctx, []byte(round)))
		for countInRound(member, round) < members {
			time.Sleep(5 * time.Millisecond)
		}
		fmt.Println(must(store.Put(ctx, "round", []byte(round))))
	}
}

func countInRound(member *swim.Node, round string) (n int) {
	for _, m := range member.Members() {
		if m.State == membership.Alive && string(m.Meta) == round {
			n++
		}
	}
	return n
}
