package main

import (
	"bytes"
	"context"
	"crypto/subtle"
	"encoding/gob"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
)

const (
	maxPayload  = 256 << 10 // a request stays below 1 MiB, the default limit of many proxies; the nodes split longer messages
	queueLength = 256       // payloads for each peer
)

// httpTransport is a coterie.Transport and an http.Handler. The address of a peer is the URL of its handler.
// Whoever has the secret can speak for any node, so use https between machines.
type httpTransport struct {
	id      coterie.NodeID
	secret  string
	client  *http.Client
	open    context.Context
	cancel  context.CancelFunc
	senders sync.WaitGroup

	mu    sync.Mutex // guards peers, and their addresses
	peers map[coterie.NodeID]*peer

	delivering sync.Mutex // held while handle runs
	handle     func(from coterie.NodeID, payload []byte)
}

type peer struct {
	url   string
	queue chan []byte
}

// batch is the body of a request.
type batch struct {
	From, To coterie.NodeID
	Payloads [][]byte
}

var _ transport.PeerSetter = (*httpTransport)(nil)

func newHTTPTransport(id coterie.NodeID, secret string, client *http.Client) *httpTransport {
	t := &httpTransport{id: id, secret: "Bearer " + secret, client: client, peers: map[coterie.NodeID]*peer{}}
	t.open, t.cancel = context.WithCancel(context.Background())
	return t
}

func (t *httpTransport) LocalID() coterie.NodeID { return t.id }

// SetPeer gets the addresses in Config.Voters, and later those of new and moved members.
func (t *httpTransport) SetPeer(id coterie.NodeID, url string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.open.Err() != nil {
		return coterie.ErrClosed
	}
	if t.peers[id] == nil {
		p := &peer{queue: make(chan []byte, queueLength)}
		t.peers[id] = p
		t.senders.Go(func() { t.drain(id, p) })
	}
	t.peers[id].url = url
	return nil
}

func (t *httpTransport) Send(to coterie.NodeID, payload []byte) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.peers[to]
	switch {
	case t.open.Err() != nil:
		return coterie.ErrClosed
	case len(payload) > maxPayload:
		return fmt.Errorf("%d bytes: %w", len(payload), transport.ErrTooLarge)
	case p == nil || p.url == "":
		return fmt.Errorf("%q: %w", to, transport.ErrUnknownPeer)
	}
	select {
	case p.queue <- payload:
	default: // Send must not block, and the protocols repeat lost messages
	}
	return nil
}

// drain sends one request at a time, with the payloads that have gathered meanwhile.
func (t *httpTransport) drain(to coterie.NodeID, p *peer) {
	for failing := false; ; {
		b := batch{From: t.id, To: to}
		for size := 0; len(b.Payloads) == 0 || (len(p.queue) > 0 && size < maxPayload); {
			select {
			case <-t.open.Done():
				return
			case payload := <-p.queue:
				b.Payloads = append(b.Payloads, payload)
				size += len(payload) + 1
			}
		}
		t.mu.Lock()
		url := p.url
		t.mu.Unlock()
		err := t.post(url, b)
		if err != nil && !failing && t.open.Err() == nil {
			slog.Warn("peer cannot be reached", "node", t.id, "peer", to, "err", err)
		}
		failing = err != nil
	}
}

func (t *httpTransport) post(url string, b batch) error {
	var body bytes.Buffer
	if err := gob.NewEncoder(&body).Encode(b); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(t.open, 5*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, &body)
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", t.secret)
	response, err := t.client.Do(request)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusNoContent {
		err = errors.New(response.Status)
	}
	return errors.Join(err, response.Body.Close())
}

func (t *httpTransport) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte(t.secret)) != 1 {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	var b batch
	if err := gob.NewDecoder(http.MaxBytesReader(w, r.Body, 4*maxPayload)).Decode(&b); err != nil || b.To != t.id {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	t.delivering.Lock()
	defer t.delivering.Unlock()
	for _, payload := range b.Payloads {
		if t.handle != nil && t.open.Err() == nil {
			t.handle(b.From, payload)
		}
	}
	w.WriteHeader(http.StatusNoContent)
}

func (t *httpTransport) Receive(handle func(from coterie.NodeID, payload []byte)) {
	t.delivering.Lock()
	defer t.delivering.Unlock()
	t.handle = handle
}

// Close leaves the server and the client open.
func (t *httpTransport) Close() error {
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	t.Receive(nil)
	t.senders.Wait()
	return nil
}
