package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/samples/wine/checkout"
)

// This file has the last step of the demonstration. It waits until views, recommendations and replicas have converged. Then it
// reads all wallets, shelves and orders, and checks that killing a silo has neither lost nor duplicated any money or bottles.

// finalState holds the wallets, shelves, orders, recommendations and parcels at the end of the run.
type finalState struct {
	wallets map[wine.UserID]wine.Wallet
	shelves map[wine.WineID]wine.Shelf
	orders  map[wine.UserID][]wine.Order // sorted by id
	recs    map[wine.UserID][]wine.WineID
	parcels []checkout.Parcel
}

// checkAll waits until the cluster has converged, and compares its state with the expected state. Differences go into the report.
// An error means that the checks could not be made.
func (d *demo) checkAll(ctx context.Context) error {
	want := d.expected.after(d.purchaseDriver.bought())
	s := d.progress.startStep("check", len(want.recs))
	d.report.check("views equal a recomputation from scratch", awaitViews(ctx, d.client, want))
	_, err := awaitRecs(ctx, d.client, want, s)
	d.report.check("recommendations equal a recomputation from scratch", err)

	if err := d.guests.group.Wait(); err != nil {
		return err
	}

	variables, err := awaitReplicas(ctx, d.client)
	d.report.check("the replicas of all variables are equal on all silos", err)
	d.report.ReplicasEqual = err == nil
	d.report.check("photographs can be fetched, unless they were removed", d.album.checkPictures(ctx, d.client))
	d.report.check("favourites follow photographs, ratings and removals", d.album.checkFavorites(ctx, d.client, want.favorites))
	b, err := d.readFinalState(ctx)
	if err != nil {
		return err
	}

	d.report.check("nothing that was bought is recommended", b.checkRecs())
	d.report.check("no money is made or lost", b.checkMoney(d.purchaseDriver))
	d.report.check("no bottle is made or lost", b.checkBottles(d.purchaseDriver))
	d.report.check("each order has one debit and one bottle", b.checkOrders(d.purchaseDriver))
	d.report.check("nobody is charged for what was not acknowledged, nor twice", b.checkAcks(d.purchaseDriver))
	d.checkGuests(ctx, b.parcels)
	s.finish("%d variables on each silo", variables)

	return nil
}

func (d *demo) readFinalState(ctx context.Context) (*finalState, error) {
	b := &finalState{map[wine.UserID]wine.Wallet{}, map[wine.WineID]wine.Shelf{}, map[wine.UserID][]wine.Order{}, map[wine.UserID][]wine.WineID{}, nil}
	var mu sync.Mutex
	accounts := forEach(ctx, d.purchaseDriver.accounts, func(ctx context.Context, a *account) error {
		return retry(ctx, func(ctx context.Context) error {
			wallet, err := wine.GetUser(d.client, a.user).Balance(ctx)
			if err != nil {
				return fmt.Errorf("balance of %s: %w", a.user, err)
			}

			orders, err := wine.Orders.At(d.client, a.user).All(ctx)
			if err != nil {
				return fmt.Errorf("orders of %s: %w", a.user, err)
			}

			recs, err := wine.Recs.At(d.client, a.user).All(ctx)
			if err != nil {
				return fmt.Errorf("recommendations to %s: %w", a.user, err)
			}

			mu.Lock()
			defer mu.Unlock()

			b.recs[a.user] = slices.Collect(recs)
			b.wallets[a.user] = wallet
			b.orders[a.user] = sortOrders(slices.Collect(orders))

			return nil
		})
	})

	cellars := forEach(ctx, slices.Collect(maps.Keys(d.purchaseDriver.stock)), func(ctx context.Context, id wine.WineID) error {
		return retry(ctx, func(ctx context.Context) error {
			shelf, err := wine.GetCellar(d.client, id).Shelf(ctx)
			if err != nil {
				return fmt.Errorf("shelf of %s: %w", id, err)
			}

			mu.Lock()
			defer mu.Unlock()

			b.shelves[id] = shelf
			return nil
		})
	})

	parcels := retry(ctx, func(ctx context.Context) error {
		all, err := checkout.Parcels.On(d.client).All(ctx)
		if err != nil {
			return fmt.Errorf("parcels: %w", err)
		}

		b.parcels = slices.Collect(all)
		return nil
	})

	return b, errors.Join(accounts, cellars, parcels)
}

func sortOrders(orders []wine.Order) []wine.Order {
	slices.SortFunc(orders, func(a, b wine.Order) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Wine, b.Wine)) })
	return orders
}

// joinProblems combines the descriptions of problems into one error. It returns nil if there are none.
func joinProblems(lines []string) error {
	if len(lines) == 0 {
		return nil
	}
	return errors.New(summarize(lines))
}

func (b *finalState) checkMoney(m *purchaseDriver) error {
	var lines []string
	var deposited, left, paid wine.Money
	for _, a := range m.accounts {
		w := b.wallets[a.user]
		deposited = deposited + a.deposited
		left = left + w.Balance

		if w.Balance < 0 || w.Balance+w.Spent != a.deposited {
			lines = append(lines, fmt.Sprintf("%s has %d and spent %d of %d", a.user, w.Balance, w.Spent, a.deposited))
		}

		for _, o := range b.orders[a.user] {
			paid += o.Price
		}
	}

	if deposited != left+paid {
		lines = append(lines, fmt.Sprintf("of %d that was deposited %d is left and %d was paid", deposited, left, paid))
	}

	return joinProblems(lines)
}

func (b *finalState) checkBottles(m *purchaseDriver) error {
	var lines []string
	for id, stocked := range m.stock {
		if s := b.shelves[id]; s.Bottles < 0 || s.Bottles+s.Sold != stocked || s.Price != m.prices[id] {
			lines = append(lines, fmt.Sprintf("the cellar of %s has %d bottles and sold %d of %d", id, s.Bottles, s.Sold, stocked))
		}
	}

	return joinProblems(lines)
}

// checkOrders matches each order with its debit, which has the same number, and with a sold bottle.
func (b *finalState) checkOrders(m *purchaseDriver) error {
	var lines []string
	sold := map[wine.WineID]int64{}
	for _, p := range b.parcels {
		sold[p.Wine] += p.Bottles
	}

	for user, orders := range b.orders {
		var spent wine.Money
		numbers := map[wine.OrderID]bool{}
		for n := range orders {
			numbers[wine.OrderID(fmt.Sprintf("%s#%d", user, n+1))] = true
		}

		for _, o := range orders {
			spent += o.Price
			sold[o.Wine]++
			if !numbers[o.ID] {
				lines = append(lines, fmt.Sprintf("order %s is not one of the %d debits of %s", o.ID, len(orders), user))
			}

			delete(numbers, o.ID)
			if o.Price != m.prices[o.Wine] {
				lines = append(lines, fmt.Sprintf("order %s is for %d, %s costs %d", o.ID, o.Price, o.Wine, m.prices[o.Wine]))
			}
		}

		if w := b.wallets[user]; w.Spent != spent || w.Orders != int64(len(orders)) {
			lines = append(lines, fmt.Sprintf("%s was charged %d for %d orders, there are %d for %d", user, w.Spent, w.Orders, len(orders), spent))
		}
	}

	for id, s := range b.shelves {
		if s.Sold != sold[id] {
			lines = append(lines, fmt.Sprintf("the cellar of %s sold %d bottles, and orders and parcels have %d", id, s.Sold, sold[id]))
		}
	}

	return joinProblems(lines)
}

// checkAcks compares the stored orders with the orders that were acknowledged to the buyers.
func (b *finalState) checkAcks(m *purchaseDriver) error {
	var lines []string
	for _, a := range m.accounts {
		acknowledged := sortOrders(slices.Clone(a.orders))
		if !slices.Equal(b.orders[a.user], acknowledged) {
			lines = append(lines, fmt.Sprintf("%s has the orders %v and was told of %v", a.user, b.orders[a.user], acknowledged))
		}
	}

	return joinProblems(lines)
}

// checkRecs checks that no user is still recommended a wine that they have bought.
func (b *finalState) checkRecs() error {
	var lines []string
	for user, orders := range b.orders {
		for _, o := range orders {
			if slices.Contains(b.recs[user], o.Wine) {
				lines = append(lines, fmt.Sprintf("%s bought %s", user, o.Wine))
			}
		}
	}

	return joinProblems(lines)
}
