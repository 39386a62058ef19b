package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/coterie-go/coterie"
)

const maxBodyBytes = 4 << 10

// addAPI adds the routes of the bank. They are open to all clients, so put your own authentication around them.
func addAPI(routes *http.ServeMux, caller Caller) {
	routes.Handle("POST /deposit", handle(caller, Deposit, fromBody))
	routes.Handle("POST /transfer", handle(caller, Transfer, fromBody))
	routes.Handle("GET /accounts/{account}", handle(caller, Balance, fromPath))
	routes.Handle("PUT /frozen/{account}", handle(caller, Freeze, fromPath))
	routes.Handle("GET /frozen", handle(caller, ListFrozen, noArgument))
}

// statuses maps errors to HTTP statuses. The first match wins, and each other error is a 500.
var statuses = []struct {
	err    error
	status int
}{
	// The command may have been applied, so a client must not simply repeat it. This error also wraps its cause, so it comes first.
	{coterie.ErrUnknownOutcome, http.StatusGatewayTimeout},

	{ErrInvalid, http.StatusBadRequest},
	{errors.ErrUnsupported, http.StatusBadRequest},
	{coterie.ErrTooLarge, http.StatusRequestEntityTooLarge},
	{ErrNoAccount, http.StatusNotFound},
	{ErrFunds, http.StatusConflict},
	{ErrOverflow, http.StatusConflict},
	{ErrFrozen, http.StatusConflict},

	// Nothing was applied. A client may try again later, or at another node.
	{ErrNotYet, http.StatusServiceUnavailable},
	{coterie.ErrClosed, http.StatusServiceUnavailable},
	{context.DeadlineExceeded, http.StatusServiceUnavailable},
}

// handle serves a command or a query, and responds with its result as JSON.
func handle[In, Out any](caller Caller, call Call[In, Out], parse func(*http.Request) (In, error)) http.Handler {
	serve := func(w http.ResponseWriter, r *http.Request) {
		in, err := parse(r)
		if err != nil {
			respondError(w, err)
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
		defer cancel()
		out, err := call(ctx, caller, in)
		if err != nil {
			respondError(w, err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(out) // it fails only if the client has left
	}
	return http.MaxBytesHandler(http.HandlerFunc(serve), maxBodyBytes)
}

func respondError(w http.ResponseWriter, err error) {
	for _, s := range statuses {
		if errors.Is(err, s.err) {
			http.Error(w, err.Error(), s.status)
			return
		}
	}
	http.Error(w, err.Error(), http.StatusInternalServerError)
}

func fromBody[In any](r *http.Request) (In, error) {
	var in In
	err := decodeStrictly(r.Body, &in)
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return in, fmt.Errorf("the body is %w: the limit is %d bytes", coterie.ErrTooLarge, maxBodyBytes)
	}
	if err != nil {
		return in, fmt.Errorf("%w: the JSON in the body: %w", ErrInvalid, err)
	}
	return in, nil
}

func fromPath(r *http.Request) (string, error) { return r.PathValue("account"), nil }

func noArgument(*http.Request) (struct{}, error) { return struct{}{}, nil }
