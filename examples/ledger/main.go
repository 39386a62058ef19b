// Command ledger keeps accounts on four nodes, of which one may lie. An account is an Ed25519 public key in hexadecimal.
//
//	go run .                     # the trial: double spending, a lying node, and a killed primary
//	go run . -serve -dir data    # the key data/bank.pem owns all money
//	openssl genpkey -algorithm ed25519 -out ann.pem
//	sh wallet.sh pay data/bank.pem $(sh wallet.sh account ann.pem) 100
//	sh wallet.sh balance $(sh wallet.sh account ann.pem)
//
// The script needs curl and OpenSSL 3. It believes a response only if two nodes give it, as pbft.Dial does for Go programs.
//
//	GET  /accounts/ACCOUNT   answers "BALANCE SEQUENCE SIGNATURE", with the number and the signature of the account's last transfer
//	POST /transfers          takes "FROM TO AMOUNT SEQUENCE SIGNATURE"; answers 200, 400 with the reason, or 503 if the outcome is unknown
//	     /pbft/              serves pbft.Dial
//
// The signature covers the text before its space. The sequence numbers of an account count from 1, so no transfer happens twice,
// and it is safe to repeat one. A transfer that is rejected for its amount stays valid until its number is used. To cancel it, pay yourself.
// Use a key in one ledger only. A node needs its key.pem, and the file ID.pub of each node and of "bank".
// If a node has lost its log, start it with these files and -rejoin. "Replace a lost replica" in package pbft has the steps.
package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/pbft"
	"github.com/coterie-go/coterie/examples/trial"
)

var (
	lying  = flag.String("lying", "", "id of a node that reports false balances")
	rejoin = flag.String("rejoin", "", "id of a node whose log was lost or restored; see pbft.Config.Rejoin")
)

func main() {
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "Signed transfers on PBFT. Without flags one node lies, then the primary is killed, and the money is counted.")
		flag.PrintDefaults()
	}
	trial.Program{Nodes: 4, Port: 8801, Prepare: writeKeys, Serve: serve, Trial: runTrial}.Main()
}

// readKey reads a PEM file of openssl.
func readKey[K any](file string, parse func([]byte) (any, error)) (K, error) {
	text, err := os.ReadFile(file)
	block, _ := pem.Decode(text)
	parsed, _ := parse(cmp.Or(block, new(pem.Block)).Bytes)
	key, ok := parsed.(K)
	if err == nil && !ok {
		err = fmt.Errorf("%s holds no %T", file, key)
	}
	return key, err
}

func serve(ctx context.Context, n trial.Node) error {
	if *rejoin != "" && n.Peers[coterie.NodeID(*rejoin)] == "" {
		return fmt.Errorf("-rejoin has %q, which is not a node", *rejoin)
	}
	key, err := readKey[ed25519.PrivateKey](filepath.Join(n.Dir, "key.pem"), x509.ParsePKCS8PrivateKey)
	public := func(id coterie.NodeID) ed25519.PublicKey {
		key, readErr := readKey[ed25519.PublicKey](filepath.Join(n.Dir, string(id)+".pub"), x509.ParsePKIXPublicKey)
		err = errors.Join(err, readErr)
		return key
	}
	book, keys := newLedger(hex.EncodeToString(public("bank"))), map[coterie.NodeID]ed25519.PublicKey{}
	for id := range n.Peers {
		keys[id] = public(id)
	}
	if err != nil {
		return err
	}
	cfg := pbft.Config{ID: n.ID, Voters: n.Peers, Key: key, Keys: keys, StateMachine: book, Dir: n.Dir, Log: slog.Default()}
	cfg.TLS, cfg.Insecure = n.TLS, n.Insecure
	cfg.Rejoin = *rejoin == string(n.ID)
	if *lying == string(n.ID) {
		cfg.StateMachine = byzantine{book}
	}
	node, err := pbft.Start(cfg)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	go func() { <-node.Done(); cancel() }()
	mux := routes(node)
	// The ledger is public, and the state machine checks the signature of each transfer.
	mux.Handle("/pbft/", http.StripPrefix("/pbft", pbft.Serve(node, consensus.Insecure())))
	return errors.Join(trial.ServeHTTP(ctx, n, mux), node.Close())
}

func routes(node coterie.Replica) *http.ServeMux {
	mux := http.NewServeMux()
	route := func(pattern string, call func(context.Context, *http.Request) ([]byte, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			ctx, cancel := context.WithTimeout(r.Context(), 10*time.Second)
			defer cancel()
			if result, err := call(ctx, r); err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
			} else if bytes.HasPrefix(result, []byte(rejected)) {
				http.Error(w, string(result), http.StatusBadRequest)
			} else {
				_, _ = fmt.Fprintf(w, "%s\n", result)
			}
		})
	}
	route("GET /accounts/{account}", func(ctx context.Context, r *http.Request) ([]byte, error) {
		return node.Read(ctx, []byte(r.PathValue("account")))
	})
	route("POST /transfers", func(ctx context.Context, r *http.Request) ([]byte, error) {
		text, readErr := io.ReadAll(io.LimitReader(r.Body, 1024))
		if _, err := parseTransfer(text); err != nil || readErr != nil { // it spares the log; Apply checks again
			return fmt.Append(nil, rejected, err), readErr
		}
		return node.Propose(ctx, text)
	})
	return mux
}
