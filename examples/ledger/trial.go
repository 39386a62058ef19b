package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/pbft"
	"github.com/coterie-go/coterie/examples/trial"
)

// writeKeys makes the keys of the nodes and of the bank.
func writeKeys(nodes []trial.Node) (err error) {
	files := map[coterie.NodeID]string{"bank": filepath.Join(nodes[0].Dir, "..", "bank.pem")}
	for _, n := range nodes {
		files[n.ID] = filepath.Join(n.Dir, "key.pem")
	}
	for id, file := range files {
		key := newKey()
		secret, _ := x509.MarshalPKCS8PrivateKey(key) // both formats know Ed25519
		public, _ := x509.MarshalPKIXPublicKey(key.Public())
		err = cmp.Or(err, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}), 0o600))
		for _, n := range nodes {
			text := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public})
			err = cmp.Or(err, os.WriteFile(filepath.Join(n.Dir, string(id)+".pub"), text, 0o644))
		}
	}
	return err
}

func newKey() ed25519.PrivateKey {
	_, key, _ := ed25519.GenerateKey(nil) // the system's randomness never fails
	return key
}

func nameOf(key ed25519.PrivateKey) string { return fmt.Sprintf("%x", key.Public()) }

func sign(from, to ed25519.PrivateKey, amount, sequence any) []byte {
	text := fmt.Appendf(nil, "%s %s %v %v", nameOf(from), nameOf(to), amount, sequence)
	return fmt.Appendf(text, " %x", ed25519.Sign(from, text))
}

// byzantine adds a digit to each balance that it reports.
type byzantine struct{ *ledger }

func (b byzantine) Query(name []byte) ([]byte, error) {
	response, err := b.ledger.Query(name)
	return append([]byte("9"), response...), err
}

// ask returns the status and the text of one node's response.
func ask(n trial.Node, method, route string, body []byte) string {
	request, _ := http.NewRequest(method, "http://"+n.Listen+route, bytes.NewReader(body)) // the URL is valid
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = response.Body.Close() }()
	text, _ := io.ReadAll(response.Body) // a part fails the caller's check
	return fmt.Sprintf("%d %s", response.StatusCode, bytes.TrimSpace(text))
}

func runTrial(ctx context.Context, c *trial.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, 50*time.Second)
	defer cancel()
	fmt.Println("node a reports false balances")
	if err := trade(ctx, c, "a", func() {}); err != nil {
		return err
	}
	c.Close()
	fmt.Println("node a, the first primary, is killed half-way")
	return trade(ctx, c, "", func() { c.Kill(0) })
}

// trade gives money to customers, who each try to spend it twice. Then it counts all money.
func trade(ctx context.Context, c *trial.Cluster, faulty string, halfway func()) error {
	const customers = 20
	err, addresses := c.Start(ctx, 4, "-lying", faulty), map[coterie.NodeID]string{}
	bank, keyErr := readKey[ed25519.PrivateKey](filepath.Join(c.Dir, "bank.pem"), x509.ParsePKCS8PrivateKey)
	for _, n := range c.Nodes {
		addresses[n.ID] = "http://" + n.Listen + "/pbft"
		err = cmp.Or(err, keyErr, trial.Until(ctx, func() error { _, err := trial.Status[any](trial.Node{Listen: n.Listen + "/pbft/status"}); return err }))
	}
	if err != nil {
		return err
	}
	group, err := pbft.Dial(ctx, pbft.ClientConfig{Addrs: addresses})
	if err != nil {
		return err
	}
	defer func() { _ = group.Close() }()
	var meter trial.Meter
	keys := []ed25519.PrivateKey{bank, newKey(), newKey()}
	for i := 1; i <= customers; i++ {
		if keys = append(keys, newKey()); i == customers/2 {
			halfway()
		}
		customer, responses := keys[len(keys)-1], make(chan string, 2)
		gift := sign(bank, customer, 100, i)
		if err := meter.Time(func() error { _, err := group.Propose(ctx, gift); return err }); err != nil {
			return err
		}
		for k := 1; k <= 2; k++ {
			go func() { responses <- ask(c.Nodes[k], http.MethodPost, "/transfers", sign(customer, keys[k], 100, 1)) }()
		}
		one, other, replay := <-responses, <-responses, ask(c.Nodes[3], http.MethodPost, "/transfers", gift)
		if min(one, other) != "200 done" || !strings.HasPrefix(max(one, other), "400") || !strings.HasPrefix(replay, "400") {
			return fmt.Errorf("account %s: spending twice gave %q and %q, and the replay %q", nameOf(customer), one, other, replay)
		}
	}
	sum := 0
	for _, key := range keys {
		response, err := group.Read(ctx, []byte(nameOf(key)))
		balance, _, _ := strings.Cut(string(response), " ")
		n, parseErr := strconv.Atoi(balance)
		if sum += n; err != nil || parseErr != nil {
			return cmp.Or(err, parseErr)
		}
	}
	if sum != supply {
		return fmt.Errorf("the accounts hold %d, and should hold %d", sum, supply)
	}
	if faulty != "" {
		fmt.Printf("  node a alone says that the bank has %s\n", strings.Fields(ask(c.Nodes[0], http.MethodGet, "/accounts/"+nameOf(bank), nil))[1])
	}
	fmt.Printf("  %v\n  %d second spendings and %[2]d replays were rejected; the sum is %d\n", &meter, customers, sum)
	return nil
}
