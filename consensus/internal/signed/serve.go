package signed

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/httpgate"
)

// Server answers the clients of one replica.
type Server struct {
	Protocol string // begins the errors
	Self     Introduction
	Driver   coterie.Replica
	Log      *slog.Logger // gets a rare warning about rejected callers
	// MaxBodyBytes is the longest command or query of a client that the group orders. It must follow from a setting that is
	// equal on all replicas, and that each of them checks before it votes.
	MaxBodyBytes int
}

// RequestBytes is the size of a client's request without its command or query.
const RequestBytes = clientHeader + ed25519.SignatureSize

// TooLargeError is the error of a protocol for a command over Config.MaxCommandBytes. Its value is the name of the protocol.
type TooLargeError string

// Error names the protocol.
func (e TooLargeError) Error() string {
	return fmt.Sprintf("%s: command %v", string(e), coterie.ErrTooLarge)
}

// Unwrap returns coterie.ErrTooLarge.
func (TooLargeError) Unwrap() error { return coterie.ErrTooLarge }

// Request executes a client's signed request, as Dial's client makes it, and returns the reply. It is executed once,
// however many replicas are asked; every copy is answered with the same reply.
func (s Server) Request(ctx context.Context, signed []byte) ([]byte, error) {
	if s.Self.ID != "" && bytes.Equal(signed, question) {
		return s.Self.encode(), nil
	}
	if len(signed) < RequestBytes || signed[0] == opLocal {
		return nil, errors.New(s.Protocol + ": not a client's request")
	}
	// This rejection is a reply, so that the client can count it. One of f+1 equal replies comes from a correct replica, and
	// proves that the group never orders the request. The text must therefore stay the same in all releases.
	//
	// The ErrTooLarge of a transport proves nothing, because another replica may be able to send the request.
	if size := len(signed) - RequestBytes; size > s.MaxBodyBytes {
		return reply(nil, fmt.Errorf("%w: %d bytes, Config.MaxCommandBytes leaves a client %d", TooLargeError(s.Protocol), size, s.MaxBodyBytes)), nil
	}
	if InFuture(time.Now(), signed) {
		return rejection(s.Protocol, errAhead), nil // the other replicas would not order it
	}
	return s.Driver.Propose(ctx, signed)
}

// Handler gives a replica to the clients that Dial makes, over HTTP. Clients are known by keys that they make themselves,
// and anyone can make a key. So the handler admits the same callers as consensus.Handler without a guard.
//
//	POST /request  the body is a signed request; the response body is the reply
//	GET  /status   coterie.Status as JSON
func (s Server) Handler(options ...consensus.HandlerOption) http.Handler {
	gate := &httpgate.Gate{Log: s.Log, HowToOpen: "or pass consensus.Insecure()", HostsName: "consensus.Hosts"}
	for _, option := range options {
		option(gate)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /request", func(w http.ResponseWriter, r *http.Request) {
		signed, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		reply, err := s.Request(r.Context(), signed)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "application/octet-stream")
		_, _ = w.Write(reply) // the client has gone
	})
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(s.Driver.Status()) // the client has gone
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := gate.Check(r); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		mux.ServeHTTP(w, r)
	})
}
