package main

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/shop"
	"github.com/martinelli-go/martinelli/txn"
)

// This file lists what bench tunings measures: each mechanism, and the loads under which it is switched on and off.
// tunings.go has the method.

// mechanism is a field of tuning.Values whose zero turns something off, with the loads that it should help most.
type mechanism struct {
	name   string
	loads  []work
	turn   time.Duration // 0: usualTurn. Work that is put off needs longer turns, and a part of it still falls outside of them
	apart  bool          // it cannot be switched, so each side has a cluster of its own
	placed bool          // its silos place the shop with the ledger
}

// release names a pseudo-mechanism that compares this whole build ("on") with the silos of baseRelease ("off").
const release = "release"

func mechanisms() []mechanism {
	var (
		purchases  = work{"purchases", manyClients, 0, buy(items)}
		hot        = work{"purchases of one item", manyClients, 0, buy(1)}
		lone       = work{"purchases", 1, 0, buy(items)}
		hotSpread  = work{"purchases of one item, 6 ledgers", 16, 6, buy(1)}
		planned    = work{"SmallBank, Zipf 1.5, planned", bankClients, 0, plannedTransfer(1.5)}
		skewed     = work{"SmallBank, Zipf 1.5, with the ledger", bankClients, 0, plainTransfer(1.5)}
		audited    = work{"purchases and reads of 4 items", bankClients, 0, buyOrAudit}
		edits      = work{"small changes of large states", bankClients, 0, edit}
		saves      = work{"saves", bankClients, 0, save}
		tallies    = work{"a variable on two silos", bankClients, 0, tally}
		loneReader = work{"reads", 1, 0, readWallet}
		calls      = work{"calls", manyClients, 0, touch}
		loneCaller = work{"calls", 1, 0, touch}
	)

	return []mechanism{
		{name: release, loads: []work{purchases}, turn: time.Second / 2, apart: true},
		{name: "UnloggedBytes", loads: []work{purchases}, turn: time.Second},
		{name: "JoinLate", loads: []work{purchases}, turn: time.Second},
		{name: "SendLate", loads: []work{purchases}, turn: time.Second / 2},
		{name: "SpareTime", loads: []work{tallies}},
		{name: "PassStreak", loads: []work{hot}},
		{name: "LaneTime", loads: []work{skewed}, turn: time.Second / 2, placed: true},
		{name: "EarlyTurn", loads: []work{skewed}, turn: time.Second / 2, placed: true},
		{name: "LendTurn", loads: []work{skewed}, turn: time.Second / 2, placed: true},
		{name: "PlannedTries", loads: []work{planned}},
		{name: "PlanSlack", loads: []work{planned}},
		{name: "AskReads", loads: []work{loneReader}},
		{name: "LightReads", loads: []work{audited}},
		{name: "CutTries", loads: []work{audited}},
		{name: "GatherTime", loads: []work{purchases, hot}},
		{name: "BatchSaves", loads: []work{saves}},
		{name: "SendAhead", loads: []work{lone}},
		{
			name:  "TellCommits",
			loads: []work{{"a purchase, until a silo shows its order", 1, 0, buyAndSee}, lone, {"purchases", peerClients, 0, buy(items)}, purchases},
		},
		{name: "QuestionTime", loads: []work{loneReader}},
		{name: "KeepWorkers", loads: []work{calls}},
		{name: "UntoldBytes", loads: []work{loneCaller, lone}},
		// These come last in their cluster. They leave large states behind, and grains that are slowed by an earlier failure:
		// see tuning.Values.WaryVersions.
		{name: "OrderTime", loads: []work{planned}},
		{name: "Patches", loads: []work{edits}},
		{name: "KeepLocksTime", loads: []work{hotSpread, {hotSpread.name, manyClients, hotSpread.ledgers, hotSpread.do}}, turn: time.Second},
	}
}

// work is what some clients do over and over.
type work struct {
	name             string
	clients, ledgers int
	do               deed
}

// deed is one operation of a client.
type deed func(context.Context, *store, *rand.Rand) error

func buy(among int) deed {
	return func(ctx context.Context, s *store, r *rand.Rand) error {
		_, err := shop.GetWallet(s.client, shop.WalletID(r.IntN(wallets))).Buy(ctx, shop.ItemID(r.IntN(among)))
		return err
	}
}

// buyAndSee ends when the client's replica has the order.
func buyAndSee(ctx context.Context, s *store, r *rand.Rand) error {
	id := shop.WalletID(r.IntN(wallets))
	orders := shop.Orders.At(s.client, id)
	before, err := orders.Len(ctx)
	if err == nil {
		_, err = shop.GetWallet(s.client, id).Buy(ctx, shop.ItemID(r.IntN(items)))
	}

	for n := before; n == before && err == nil; {
		n, err = orders.Len(ctx)
	}

	return err
}

func buyOrAudit(ctx context.Context, s *store, r *rand.Rand) error {
	const among = 4
	if r.IntN(10) > 0 {
		return buy(among)(ctx, s, r)
	}

	_, err := txn.ReadAtomic(ctx, s.client, func(ctx context.Context) (last shop.Stock, err error) {
		for i := 0; i < among && err == nil; i++ {
			last, err = shop.GetItem(s.client, shop.ItemID(i)).Stock(ctx)
		}
		return last, err
	})

	return err
}

// plannedTransfer moves no money, so the accounts need none. It writes them all the same.
func plannedTransfer(skew float64) deed { return transfer(skew, shop.Account.TransferPlanned) }

func plainTransfer(skew float64) deed { return transfer(skew, shop.Account.Transfer) }

func transfer(skew float64, form func(shop.Account, context.Context, int64, []shop.AccountID) (int64, error)) deed {
	z := newZipf(fullTxn.accounts, skew)
	return func(ctx context.Context, s *store, r *rand.Rand) error {
		ids := z.draw(r, transferSize)
		_, err := form(shop.GetAccount(s.client, ids[0]), ctx, 0, ids[1:])
		return err
	}
}

func edit(ctx context.Context, s *store, r *rand.Rand) error {
	return shop.GetSheet(s.client, r.Int64N(items)).Write(ctx, binary.BigEndian.AppendUint64(nil, r.Uint64()))
}

func save(ctx context.Context, s *store, r *rand.Rand) error {
	return shop.GetSheet(s.client, r.Int64N(wallets)).Save(ctx, 8)
}

func tally(ctx context.Context, s *store, r *rand.Rand) error {
	return shop.GetSheet(s.client, r.Int64N(wallets)).Tally(ctx)
}

func readWallet(ctx context.Context, s *store, r *rand.Rand) error {
	_, err := shop.GetWallet(s.client, shop.WalletID(r.IntN(wallets))).Purse(ctx)
	return err
}

func touch(ctx context.Context, s *store, r *rand.Rand) error {
	return shop.GetIdler(s.client, r.Int64N(wallets)).Touch(ctx)
}
