package cometbft

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	abci "github.com/cometbft/cometbft/abci/types"
	"github.com/cometbft/cometbft/config"
	"github.com/cometbft/cometbft/crypto/ed25519"
	"github.com/cometbft/cometbft/libs/log"
	"github.com/cometbft/cometbft/node"
	"github.com/cometbft/cometbft/p2p"
	"github.com/cometbft/cometbft/privval"
	"github.com/cometbft/cometbft/proxy"
	"github.com/cometbft/cometbft/types"

	"github.com/coterie-go/coterie/internal/testkit"
)

// application wakes the proposer of each decided transaction.
type application struct {
	abci.BaseApplication
	waiting sync.Map // by transaction, a channel
}

func (a *application) FinalizeBlock(ctx context.Context, block *abci.FinalizeBlockRequest) (*abci.FinalizeBlockResponse, error) {
	for _, tx := range block.Txs {
		if done, ok := a.waiting.LoadAndDelete(string(tx)); ok {
			close(done.(chan struct{}))
		}
	}
	return a.BaseApplication.FinalizeBlock(ctx, block)
}

func cometConfig(dir, address string, peers []string) *config.Config {
	cfg := config.DefaultConfig().SetRoot(dir)
	config.EnsureRoot(dir)
	cfg.RPC.ListenAddress, cfg.TxIndex.Indexer, cfg.Mempool.Recheck = "", "null", false
	cfg.P2P.ListenAddress, cfg.P2P.PersistentPeers = "tcp://"+address, strings.Join(peers, ",")
	cfg.P2P.PexReactor, cfg.P2P.AddrBookStrict, cfg.P2P.AllowDuplicateIP = false, false, true
	cfg.P2P.FlushThrottleTimeout, cfg.P2P.SendRate, cfg.P2P.RecvRate = time.Millisecond, 1<<30, 1<<30
	cfg.Consensus.TimeoutCommit, cfg.Consensus.PeerGossipSleepDuration = 0, 2*time.Millisecond
	return cfg
}

func startCometBFT(b *testing.B) proposer {
	b.Helper()
	genesis := types.GenesisDoc{ChainID: "benchmark", GenesisTime: time.Now()}
	var keys []ed25519.PrivKey
	for i := range replicas {
		keys = append(keys, ed25519.GenPrivKey())
		genesis.Validators = append(genesis.Validators, types.GenesisValidator{PubKey: keys[i].PubKey(), Power: 1})
	}
	check(b, genesis.ValidateAndComplete())
	var peers []string
	var last *node.Node
	var app *application
	for _, key := range keys {
		address, identity := testkit.Address(b), &p2p.NodeKey{PrivKey: ed25519.GenPrivKey()}
		cfg := cometConfig(b.TempDir(), address, peers)
		check(b, genesis.SaveAs(cfg.GenesisFile()))
		app = new(application)
		n, err := node.NewNode(b.Context(), cfg, privval.NewFilePV(key, cfg.PrivValidatorKeyFile(), cfg.PrivValidatorStateFile()),
			identity, proxy.NewLocalClientCreator(app), node.DefaultGenesisDocProviderFunc(cfg), config.DefaultDBProvider,
			node.DefaultMetricsProvider(cfg.Instrumentation), log.NewNopLogger())
		check(b, err)
		check(b, n.Start())
		b.Cleanup(func() { check(b, n.Stop()) })
		last, peers = n, append(peers, fmt.Sprintf("%s@%s", identity.ID(), address))
	}
	return func(ctx context.Context, command []byte) ([]byte, error) {
		done := make(chan struct{})
		app.waiting.Store(string(command), done)
		if _, err := last.Mempool().CheckTx(command, ""); err != nil {
			return nil, err
		}
		select {
		case <-done:
			return nil, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
