package signed

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/coterie-go/coterie"
)

// Request executes a client's signed request, as Dial's client makes it, and returns the reply. It is executed once,
// however many replicas are asked; every copy is answered with the same reply.
func Request(ctx context.Context, protocol string, self Introduction, driver coterie.Replica, signed []byte) ([]byte, error) {
	if self.ID != "" && bytes.Equal(signed, question) {
		return self.encode(), nil
	}
	if len(signed) < clientHeader+ed25519.SignatureSize || signed[0] == opLocal {
		return nil, errors.New(protocol + ": not a client's request")
	}
	if InFuture(time.Now(), signed) {
		return rejection(protocol, errAhead), nil // the other replicas would not order it
	}
	return driver.Propose(ctx, signed)
}

// Serve gives a replica to the clients that Dial makes, over HTTP. Clients are known by keys that they make themselves,
// and anyone can make a key. Protect the handler by TLS with client certificates, or by a handler that authenticates
// the callers.
//
//	POST /request  the body is a signed request; the response body is the reply
//	GET  /status   coterie.Status as JSON
func Serve(protocol string, self Introduction, driver coterie.Replica) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /request", func(w http.ResponseWriter, r *http.Request) {
		signed, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		reply, err := Request(r.Context(), protocol, self, driver, signed)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "application/octet-stream")
		_, _ = w.Write(reply) // the client has gone
	})
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(driver.Status()) // the client has gone
	})
	return mux
}
