package main

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/x509"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/examples/trial"
)

func TestMain(m *testing.M) {
	if trial.IsNode() {
		main()
		return
	}
	m.Run()
}

func TestWithALyingNode(t *testing.T) {
	c := &trial.Cluster{Prepare: writeKeys}
	defer c.Close()
	require.NoError(t, c.Start(t.Context(), 4, "-lying", "a"))
	bankFile, ann := filepath.Join(c.Dir, "bank.pem"), newKey()
	bank, err := readKey[ed25519.PrivateKey](bankFile, x509.ParsePKCS8PrivateKey)
	require.NoError(t, err)
	nodes := "NODES="
	for _, n := range c.Nodes {
		nodes += n.Listen + " "
		require.Eventually(t, func() bool { return strings.HasPrefix(ask(n, "GET", "/pbft/status", nil), "200") }, time.Minute, 10*time.Millisecond)
	}
	require.Equal(t, "200 done", ask(c.Nodes[1], "POST", "/transfers", sign(bank, ann, 5, 1)))
	for reason, text := range map[string][]byte{
		"the next sequence number is 2":       sign(bank, ann, 5, 1),
		"the sequence number is no":           sign(bank, ann, 5, "x"),
		"the amount is no":                    sign(bank, ann, -5, 2),
		"the amount is over the balance of 5": sign(ann, bank, 6, 1),
		"the signature is wrong":              bytes.Replace(sign(bank, ann, 5, 2), []byte(" 5 "), []byte(" 6 "), 1),
		"write FROM":                          nil,
	} {
		assert.Contains(t, ask(c.Nodes[2], "POST", "/transfers", text), "400 refused: "+reason)
	}
	t.Run("wallet.sh", func(t *testing.T) {
		if exec.Command("sh", "-c", "command -v curl && openssl pkeyutl -help 2>&1 | grep rawin").Run() != nil {
			t.Skip("sh, curl or OpenSSL 3 is not installed")
		}
		wallet := func(args ...string) string {
			script := exec.Command("sh", append([]string{"wallet.sh"}, args...)...)
			script.Env = append(os.Environ(), nodes)
			out, _ := script.CombinedOutput()
			return string(bytes.TrimSpace(out))
		}
		assert.Equal(t, "done: transfer 2", wallet("pay", bankFile, nameOf(ann), "7"))
		assert.Contains(t, wallet("pay", bankFile, nameOf(ann), "1000000"), "over the balance")
		assert.Equal(t, "12", wallet("balance", nameOf(ann)))
		nodes = "NODES=" + c.Nodes[0].Listen + " " + c.Nodes[1].Listen
		assert.Equal(t, "no two nodes agree", wallet("balance", nameOf(ann)))
	})
}

func TestTheSumStays(t *testing.T) {
	keys := []ed25519.PrivateKey{newKey(), newKey()}
	rapid.Check(t, func(t *rapid.T) {
		l, key := newLedger(nameOf(keys[0])), rapid.SampledFrom(keys)
		for range 3 {
			from, amount := key.Draw(t, "from"), rapid.SampledFrom([]uint64{1, supply, math.MaxUint64}).Draw(t, "amount")
			before := l.accounts[nameOf(from)]
			result := l.Apply(coterie.Entry{Command: sign(from, key.Draw(t, "to"), amount, before.Sequence+1)})
			require.Equal(t, amount <= before.Balance, string(result) == "done")
			var snapshot bytes.Buffer
			write, _ := l.Snapshot()
			require.NoError(t, cmp.Or(write(&snapshot), l.Restore(&snapshot)))
			require.EqualValues(t, supply, l.accounts[nameOf(keys[0])].Balance+l.accounts[nameOf(keys[1])].Balance)
		}
	})
}
