package embed

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/seam"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/replication/sealed"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc/access"
)

// Config configures a Node. All nodes of a cluster can have the same Config but for the ID and the certificate. Only Dir is
// required. [LoadConfig] reads a Config from flags, the environment and a JSON file.
type Config struct { //nolint:recvcheck // only the loaders change it
	ID  coterie.NodeID // names the node forever; required with Peers, else default "single"
	Dir string         // the directory of the node; it is made if it is missing

	// Peers has the address of this node and of the others, each as "host:port". Names are resolved at each attempt to connect.
	// Once there is a cluster, its log says who the members are. Default none: a single node that opens no port.
	Peers map[coterie.NodeID]string
	// Found permits a new cluster of the Peers. It applies only while every node in Peers responds that it is empty, so it does not
	// harm a running cluster. Still remove it after the first start: if all nodes lost their disks, they would serve an empty store.
	// A node without Peers needs no permission.
	Found bool
	// Join lets an empty node ask a running cluster to add it, and lets a member grant that. With TLS any holder of a certificate
	// can then become a member. Without TLS any process that reaches the port can. A member with a Guard grants nothing.
	Join bool
	// Listen is the address of the port. The default is this node's address in Peers. If that address has a DNS name other than
	// localhost, the default is its port on all interfaces, because the name may resolve late.
	Listen   string
	Listener net.Listener // is used instead of Listen, and its Addr counts as that address; the node closes it

	// TLS proves the identities of nodes and Go clients to each other. Start fails without it, or Insecure, if the port
	// or a peer is beyond the loopback.
	TLS *transport.Identity
	// CertFile, KeyFile and RootsFile are PEM files from which Start loads TLS. The node follows a change within two election timeouts.
	// RootsFile must have the authority of the node's own certificate too, and may have revocation lists.
	CertFile, KeyFile, RootsFile string
	// Insecure permits traffic beyond the loopback without TLS. It is then unencrypted, and each host that reaches the port can read
	// and write all data. With TLS it has no effect on the port.
	//
	// It also lets the handlers serve other machines without a client certificate or a Guard. Set it too if your own
	// authentication or proxy protects them; see [Node.Handler].
	Insecure bool

	// Guard checks the calls of Go clients and over HTTP; [MayConnect] lists the methods. Calls within the process have all rights.
	// A node with a port then needs TLS. It accepts only members and Peers as nodes, because a node may do everything. Default none.
	Guard *access.Guard
	// Keys encrypts the journal and the snapshots. The directory must be empty or sealed. Backups need sealed.Snapshots of their own.
	Keys *sealed.Keys

	ElectionTimeout time.Duration // the silence after which a follower campaigns, as in [raft.Config]; default 1 s
	KV              kv.Config     // the limits of the keys; a new cluster has a LeaseGrace of 5 s by default
	Queues          mq.Config     // the limits of the queues
	// IdempotencyBytes is the size of the table of Idempotency-Keys; default 64 MiB. The leader's value applies on all nodes.
	// 512 MiB hold 10,000 small writes a second.
	IdempotencyBytes int64
	// LogBytes is the least size of the log between two snapshots, and bounds the log in memory; default 64 MiB, from 1 MiB to 1 GiB.
	// A smaller value saves disk space and memory, and costs more snapshots. docs/operations.md has the rule for sizing.
	LogBytes int64

	// StateMachine is a state machine of your own in the same log and backups; see [Node.StateMachine]. It may have the optional
	// methods of package consensus, but an Advancer, Settler or Upgrader must be Restorable too. Every node must have it before
	// its first command: a node without it stops at that command.
	StateMachine coterie.StateMachine

	MaxWaiting int // watches and long polls over HTTP at a time; default 10,000
	// Hosts are the names under which plain HTTP may reach the loopback, as from a proxy. Addresses and localhost always may. Other
	// names are rejected, because a web page can point its own name at the loopback.
	Hosts []string

	Log *slog.Logger // default slog.Default from Warn up
	// Warnings names the trouble of your own program, for [Overview].Warnings on all members. Any goroutine may call it.
	// It must not call [Node.Metrics] or [Node.Overview], or read [Node.MetricsSet], because they call Warnings. Default none.
	Warnings func() []string

	// Transport is used instead of TCP. The node then opens no port, Dial cannot reach it, and the addresses in Peers may be empty.
	// The node does not close it.
	//
	// On a tcp.Transport, set AcceptUnknown, or call SetPeer for each new member. Otherwise a restarted member can reject a
	// leader that has joined meanwhile, and then does not catch up.
	// With a Guard, use SetPeer: the node trusts each peer that the Transport accepts.
	Transport coterie.Transport
	// Raft may change the limits, the Journal and the Snapshots of the Raft node before it starts.
	Raft func(*raft.Config)
}

func (c Config) withDefaults() Config {
	if len(c.Peers) == 0 {
		c.ID = cmp.Or(c.ID, "single")
		c.Peers, c.Found = map[coterie.NodeID]string{c.ID: ""}, true
	}
	c.Listen = cmp.Or(c.Listen, c.defaultListen())
	c.ElectionTimeout, _ = replica.Timeouts(c.ElectionTimeout, 0)
	c.ElectionTimeout = valid.Clamp(c.ElectionTimeout, 16)
	c.MaxWaiting = cmp.Or(c.MaxWaiting, 10_000)
	c.Log = notice.Log(c.Log)
	return c
}

func (c Config) defaultListen() string {
	host, port, err := net.SplitHostPort(c.Peers[c.ID])
	if err == nil && host != "localhost" && net.ParseIP(host) == nil {
		return ":" + port
	}
	return c.Peers[c.ID]
}

// muxMethods has the optional methods that a transport.Mux calls.
type muxMethods interface {
	transport.PeerWatcher
	transport.PeerLocator
	transport.PeerSetter
	transport.DepartureSetter
}

func (c Config) validate() error {
	v := valid.New("embed: Config.")
	v.Refuse(c.Dir == "" && c.Raft == nil, "Dir is required")
	_, listed := c.Peers[c.ID]
	v.Refuse(len(c.Peers) > 0 && !listed, "Peers does not name this node, whose ID is %q", c.ID)
	v.Refuse(len(c.Peers) == 0 && c.Join, "Join needs Config.Peers; without them each node would be a cluster of its own")
	owners := map[string]coterie.NodeID{}
	for id, address := range c.Peers {
		if err := checkAddress(address); err != nil && c.Transport == nil {
			v.Fail("Peers, node %q: %w", id, err)
		} else if other, taken := owners[address]; taken && address != "" {
			v.Fail("Peers gives %q to both %q and %q", address, min(id, other), max(id, other))
		}
		owners[address] = id
	}
	files := c.CertFile+c.KeyFile+c.RootsFile != ""
	v.Refuse(files && (c.CertFile == "" || c.KeyFile == "" || c.RootsFile == ""), "CertFile, KeyFile and RootsFile must be given together")
	v.Refuse(files && c.TLS != nil, "TLS and CertFile are both given")
	v.Refuse(c.Transport != nil && (files || c.TLS != nil || c.Listener != nil), "Transport leaves no use for TLS or a Listener")
	if err := seam.CheckSignatures[muxMethods](c.Transport); err != nil { // transport.NewMux would panic
		v.Fail("Transport: %w", err)
	}
	port := c.Transport == nil && (len(c.Peers) > 0 || c.Listen != "" || c.Listener != nil)
	v.Refuse(c.Guard != nil && port && !files && c.TLS == nil, "Guard needs TLS, or else any caller of the port could pass for a node")
	if port && !files && c.TLS == nil && !c.Insecure {
		err := c.checkExposure()
		v.Refuse(err != nil, "TLS is nil, and %w", err)
	}
	v.Refuse(c.MaxWaiting < 0, "MaxWaiting %d is negative", c.MaxWaiting)
	v.Refuse(c.IdempotencyBytes < 0, "IdempotencyBytes %d is negative", c.IdempotencyBytes)
	v.Refuse(c.LogBytes != 0 && (c.LogBytes < leastLogBytes || c.LogBytes > 1<<30), "LogBytes is %d; want 1 MiB to 1 GiB", c.LogBytes)
	can := replica.Find(c.StateMachine)
	hidden := cmp.Or(can.Hidden, seam.CheckDeclared(c.StateMachine, seam.Method[asker]("Ask or News")))
	v.Refuse(hidden != nil, "StateMachine: %w", hidden)
	v.Refuse((can.AdvanceSnapshot != nil || can.Settle != nil || can.Upgrade != nil) && can.Restorable == nil,
		"StateMachine is a consensus.Advancer, Settler or Upgrader, and must be Restorable too, so that its backups can be restored")
	return v.Err()
}

// asker has the methods that make a state machine a consensus.Waitable.
type asker interface {
	Ask(query []byte) consensus.Question
	News() *consensus.News
}

// checkExposure rejects a port or a peer beyond the loopback. A Listener with its own TLS is no exception, because peers and Go
// clients dial the port without it.
func (c Config) checkExposure() error {
	if c.Listener != nil {
		return cmp.Or(exposure.CheckAddr(c.Listener.Addr()), exposure.CheckNode(c.ID, "", c.Peers))
	}
	return exposure.CheckNode(c.ID, cmp.Or(c.Listen, c.defaultListen()), c.Peers)
}

// loadIdentity reads the files, and judges the certificate as a peer with the same authorities does. Otherwise a wrong file
// would show only at the first connection.
func (c Config) loadIdentity() (*transport.Identity, error) {
	identity, err := transport.LoadIdentity(c.CertFile, c.KeyFile, c.RootsFile)
	if err != nil {
		return nil, fmt.Errorf("%w; check Config.CertFile, KeyFile and RootsFile", err)
	}
	chain, err := x509.ParseCertificates(slices.Concat(identity.Certificate.Certificate...))
	if err == nil {
		err = identity.ClientTLS(c.ID).VerifyConnection(tls.ConnectionState{PeerCertificates: chain})
	}
	if err != nil {
		return nil, fmt.Errorf("embed: %s: %w; give node %s a valid certificate of an authority in %s", c.CertFile, err, c.ID, c.RootsFile)
	}
	return identity, nil
}

// checkAddress returns an error unless other nodes can dial the address.
func checkAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	if number, _ := net.LookupPort("tcp", port); err != nil || host == "" || number == 0 || net.ParseIP(host).IsUnspecified() {
		return &net.AddrError{Err: `want "host:port" as other nodes dial it`, Addr: address}
	}
	return nil
}
