package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
)

// admin adds the endpoints for operators: GET /ready, GET /members, POST /members with a raft.Change as JSON, and
// POST /transfer. They have no authentication: add it if others can reach the service.
func admin(mux *http.ServeMux, node *raft.Node) {
	mux.HandleFunc("GET /ready", func(w http.ResponseWriter, _ *http.Request) {
		if m := node.Metrics(); m.Leader == "" || m.CommitIndex == 0 || m.DiskLost {
			http.Error(w, "this replica has no leader, or does not count yet", http.StatusServiceUnavailable)
		}
	})
	mux.HandleFunc("GET /members", func(w http.ResponseWriter, r *http.Request) {
		members, err := committedMembers(r.Context(), node)
		if err == nil {
			err = json.NewEncoder(w).Encode(members)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	mux.HandleFunc("POST /members", func(w http.ResponseWriter, r *http.Request) {
		var change raft.Change
		err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<20)).Decode(&change)
		if err == nil {
			err = node.Reconfigure(r.Context(), change)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
		}
	})
	mux.HandleFunc("POST /transfer", func(w http.ResponseWriter, r *http.Request) {
		if err := node.TransferLeadership(r.Context(), ""); err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
		}
	})
}

// committedMembers returns the newest membership in the node's log, once a crash can no longer undo it.
func committedMembers(ctx context.Context, node *raft.Node) (raft.Membership, error) {
	first := node.Metrics()
	for now := first; now.Term == first.Term && now.Leader != ""; now = node.Metrics() {
		if now.CommitIndex >= first.LastIndex {
			return first.Members, nil
		}
		if err := sleep(ctx, 5*time.Millisecond); err != nil {
			return raft.Membership{}, err
		}
	}
	return raft.Membership{}, coterie.ErrNotLeader
}

// ask sends one request to a replica's operator endpoints.
func (c *cluster) ask(ctx context.Context, id coterie.NodeID, method, path string, body, response any) error {
	b, err := json.Marshal(body)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, method, c.urls[id]+path, bytes.NewReader(b))
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	text, err := io.ReadAll(resp.Body)
	_ = resp.Body.Close() // all of it has been read
	switch {
	case err != nil:
		return err
	case resp.StatusCode != http.StatusOK:
		return fmt.Errorf("%s %s at %s: %s", method, path, id, bytes.TrimSpace(text))
	case response != nil:
		return json.Unmarshal(text, response)
	}
	return nil
}
