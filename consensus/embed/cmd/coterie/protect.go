package main

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"

	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/replication/sealed"
)

// protection joins -policy-file and -seal-file to a node. An empty path switches its part off.
type protection struct {
	policyPath, sealPath       string
	policyContent, sealContent []byte // as of the start
	policy                     *policyFile
	seal                       *sealFile
	rejected                   sync.Map // its keys are the paths whose current content would prevent the next start
}

func (p *protection) warnings() (list []string) {
	for path := range p.rejected.Range {
		list = append(list, fmt.Sprintf("the file %s was rejected; correct it before the next start, as the log says", path))
	}
	return list
}

// configure reads the files, and sets the Guard and the Keys.
func (p *protection) configure(cfg *embed.Config) (err error) {
	cfg.Warnings = p.warnings
	if p.policyPath != "" {
		p.policy = newPolicyFile(cfg.Log)
		cfg.Guard = p.policy.guard
		if p.policyContent, err = readInto(p.policyPath, p.policy.load); err != nil {
			return err
		}
	}
	if p.sealPath != "" {
		p.seal = &sealFile{keys: new(sealed.Keys)}
		cfg.Keys = p.seal.keys
		p.sealContent, err = readInto(p.sealPath, p.seal.load)
	}
	return err
}

// follow reloads the files until stop is called.
func (p *protection) follow(ctx context.Context, node *embed.Node, log *slog.Logger) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var loops sync.WaitGroup
	if p.policy != nil {
		loops.Go(func() { p.followFile(ctx, log, p.policyPath, p.policyContent, p.policy.load) })
	}
	if p.seal != nil {
		p.seal.inUse = node.KeysInUse
		loops.Go(func() { p.followFile(ctx, log, p.sealPath, p.sealContent, p.seal.load) })
	}
	return func() {
		cancel()
		loops.Wait()
	}
}

func (p *protection) handler(node *embed.Node) http.Handler {
	if p.policy == nil {
		return node.Handler()
	}
	return p.policy.nameCallers(node.Handler())
}
