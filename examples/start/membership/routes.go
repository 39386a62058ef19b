package main

import (
	"context"
	"encoding"
	"fmt"
	"net/http"
	"slices"
)

func (p *pod) visit(ctx context.Context) error {
	writer := p.replica.Writer() // new at each start, so a pod may reuse its name
	return p.replica.Update(ctx, func() (encoding.BinaryMarshaler, error) { return p.visits.Inc(writer, 1), nil })
}

func (p *pod) count(ctx context.Context) (n uint64, err error) {
	err = p.replica.View(ctx, func() { n = p.visits.Value() })
	return n, err
}

func routes(p *pod) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /ready", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /pods", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintln(w, slices.Sorted(p.ring.Nodes()))
	})
	mux.HandleFunc("GET /owner/{key}", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8") // a name must not pass for HTML
		_, _ = fmt.Fprintln(w, p.ring.Locate(r.PathValue("key")))
	})
	mux.HandleFunc("POST /visits", func(w http.ResponseWriter, r *http.Request) {
		if err := p.visit(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	mux.HandleFunc("GET /visits", func(w http.ResponseWriter, r *http.Request) {
		visits, err := p.count(r.Context())
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_, _ = fmt.Fprintln(w, visits)
	})
	return mux
}
