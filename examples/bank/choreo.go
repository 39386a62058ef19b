package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/coterie-go/coterie/txn/locking"
	"github.com/coterie-go/coterie/txn/saga"
	"github.com/coterie-go/coterie/txn/saga/choreo"
)

// transferSteps are the reactions of a branch. Every third account is closed for credits. Each step leaves a receipt.
func transferSteps() map[string]choreo.Step[*locking.Tx] {
	return map[string]choreo.Step[*locking.Tx]{
		"requested": {
			Do: func(ctx context.Context, tx *locking.Tx, call saga.Call) ([]choreo.Event, error) {
				tr := parseTransfer(call.Input)
				err := addLocked(ctx, tx, account(tr.a), -tr.amount)
				if errors.Is(err, errOverdrawn) {
					return nil, saga.Rejected(err)
				}
				next := choreo.Event{To: string(cities[tr.to]), Name: "debited", Data: call.Input}
				return []choreo.Event{next}, errors.Join(err, tx.Put(ctx, "debit/"+call.Saga, call.Input))
			},
			Undo: func(ctx context.Context, tx *locking.Tx, call saga.Call) error {
				tr := parseTransfer(call.Input)
				return errors.Join(addLocked(ctx, tx, account(tr.a), tr.amount), tx.Delete(ctx, "debit/"+call.Saga))
			},
		},
		"debited": {Do: func(ctx context.Context, tx *locking.Tx, call saga.Call) ([]choreo.Event, error) {
			tr := parseTransfer(call.Input)
			if tr.b%3 == 0 {
				return nil, saga.Rejected(errClosedAccount)
			}
			return nil, errors.Join(addLocked(ctx, tx, account(tr.b), tr.amount), tx.Put(ctx, "credit/"+call.Saga, call.Input))
		}},
	}
}

// runChoreo moves money by events between the branches. The doomed starter dies after its first event.
func runChoreo(ctx context.Context, _ string) (tally, error) {
	var o outage
	var stores []*locking.Store
	services, sent := map[string]*choreo.Service[*locking.Tx]{}, make(chan struct{})
	for _, name := range append(slices.Clone(cities), "healthy", "doomed") {
		store, err := locking.Open(locking.Config{})
		if err != nil {
			return tally{}, err
		}
		service, err := choreo.Start(ctx, choreo.Config[*locking.Tx]{
			Name: string(name), Steps: transferSteps(), Update: store.Update,
			Send: func(ctx context.Context, to string, payload []byte) error {
				if to == "doomed" {
					return errDown
				}
				err := services[to].Handle(ctx, payload)
				if name == "doomed" && !o.dead.Swap(true) {
					close(sent)
				}
				return err
			},
		})
		if err != nil {
			return tally{}, err
		}
		defer func() { _ = service.Close() }()
		services[string(name)], stores = service, append(stores, store)
	}
	var orphan transfer // the transfer whose starter has died
	var orphanID string
	return o.run(ctx, func(ctx context.Context, n int, tr transfer) error {
		starter, id := services[o.coordinator(n)], strconv.Itoa(n)
		if err := starter.Begin(ctx, id, choreo.Event{To: string(cities[tr.from]), Name: "requested", Data: tr.encode()}); err != nil {
			return err
		}
		if starter == services["doomed"] {
			<-sent
			orphan, orphanID = tr, id
			_ = starter.Close()
		}
		return starter.Wait(ctx, id)
	}, func(branch int, name string) ([]byte, error) {
		err := poll(ctx, func() bool {
			debit, _ := readLocked(ctx, stores[orphan.from], "debit/"+orphanID)
			credit, _ := readLocked(ctx, stores[orphan.to], "credit/"+orphanID)
			return bytes.Equal(debit, credit)
		})
		if err != nil {
			return nil, fmt.Errorf("transfer %s stays half done: %w", orphanID, err)
		}
		return readLocked(ctx, stores[branch], name)
	})
}
