package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/samples/wine/checkout"
	"github.com/martinelli-go/martinelli/samples/wine/internal/payment"
	"github.com/martinelli-go/martinelli/txn"
)

// This file drives the saga checkout.Buy during the purchases, against a payment service that fails on purpose. At the end
// it checks that each order was either charged once and shipped, or undone.

const (
	// purchasesPerGuestOrder is how many purchases there are for each order of a guest.
	purchasesPerGuestOrder = 20
	// paymentFaultRate is the share of its requests that the payment service mishandles.
	paymentFaultRate = 0.25
	// orderTimeout bounds the wait for one order.
	orderTimeout = 2 * time.Minute
)

// servePayments starts the payment service on a free port of this machine.
func servePayments(seed uint64) (_ *payment.Server, url string, stop func() error, err error) {
	l, err := net.Listen("tcp", loopbackAddr(0))
	if err != nil {
		return nil, "", nil, fmt.Errorf("start the payment service: %w", err)
	}

	service := payment.NewServer(seed, paymentFaultRate)
	server := &http.Server{Handler: service, ReadTimeout: 10 * time.Second}
	go func() { _ = server.Serve(l) }() // runs until stop is called; if it ends earlier, the orders fail their checks

	return service, "http://" + l.Addr().String(), server.Close, nil
}

// guestOrder is one run of the saga, with the result that its guest received.
type guestOrder struct {
	checkout.Order
	id      string
	failure *txn.Failure // nil if it was shipped
}

// guests order by card, from the same cellars as the purchaseDriver, while its purchases go on.
type guests struct {
	c        grains.Caller
	orders   []*guestOrder
	group    errgroup.Group
	inFlight atomic.Int64
}

// guestCounts counts the guests' orders by outcome.
type guestCounts struct {
	Shipped  int `json:"shipped"`
	Refunded int `json:"refunded"`
	Unpaid   int `json:"unpaid"`  // undone, and never charged
	AtKill   int `json:"at_kill"` // in progress when the silo was killed
	Faults   int `json:"faults"`  // requests that the payment service refused, or did not answer in time
}

// newGuests decides what is ordered. Four in ten orders are designed to fail, each in a different way.
func newGuests(m *purchaseDriver, seed uint64) *guests {
	rng := rand.New(rand.NewPCG(seed, 0x6775657374))
	wines := slices.Sorted(maps.Keys(m.stock))
	g := &guests{c: m.c}
	for n := range max(1, m.total/purchasesPerGuestOrder) {
		o := checkout.Order{Wine: wines[rng.IntN(len(wines))], Bottles: 1 + rng.Int64N(3), Card: "good", Address: "Via Roma 1"}
		switch n % 10 {
		case 1:
			o.Address = ""
		case 3:
			o.Card = payment.Silent
		case 5:
			o.Card = payment.Declined
		case 7:
			o.Bottles = m.stock[o.Wine] + 1
		}

		g.orders = append(g.orders, &guestOrder{Order: o, id: fmt.Sprint("order-", n+1)})
	}

	return g
}

// startDueOrder starts the order that is due after the given number of purchases, if any. All orders start in the first half of
// the purchases, around the time of the kill.
func (g *guests) startDueOrder(ctx context.Context, purchases int) {
	n := (purchases - 1) / (purchasesPerGuestOrder / 2)
	if (purchases-1)%(purchasesPerGuestOrder/2) != 0 || n >= len(g.orders) {
		return
	}

	g.inFlight.Add(1)
	g.group.Go(func() error {
		defer g.inFlight.Add(-1)
		if err := g.order(ctx, g.orders[n]); err != nil {
			return fmt.Errorf("%s: %w", g.orders[n].id, err)
		}
		return nil
	})
}

func (g *guests) order(ctx context.Context, o *guestOrder) (err error) {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()

	run := checkout.Buy.At(g.c, o.id)

	// The id makes it one order, however often it is started.
	if err := retry(ctx, func(ctx context.Context) error { return run.Start(ctx, o.Order) }); err != nil {
		return err
	}

	_, err = run.Wait(ctx)
	if errors.As(err, &o.failure) {
		return nil
	}

	return err
}

// shipped returns the parcels that guests were promised.
func (g *guests) shipped() (parcels []checkout.Parcel) {
	for _, o := range g.orders {
		if o.failure == nil {
			parcels = append(parcels, checkout.Parcel{Order: o.id, Wine: o.Wine, Bottles: o.Bottles})
		}
	}

	return parcels
}

// parcelsMatch compares the promised parcels with those that the shop has sent.
func (g *guests) parcelsMatch(sent []checkout.Parcel) error {
	var lines []string
	promised := g.shipped()
	for _, p := range sent {
		if !slices.Contains(promised, p) {
			lines = append(lines, fmt.Sprintf("%+v was shipped, and its order has not completed", p))
		}
	}

	for _, p := range promised {
		if !slices.Contains(sent, p) {
			lines = append(lines, fmt.Sprintf("%+v was not shipped", p))
		}
	}

	return joinProblems(lines)
}

// chargesMatch compares the orders with the charges that the payment service has recorded, and counts the orders by outcome.
func (g *guests) chargesMatch(charges []payment.Charge, prices map[wine.WineID]wine.Money) (counts guestCounts, err error) {
	var lines []string
	byOrder := map[string][]payment.Charge{}
	for _, c := range charges {
		byOrder[c.Order] = append(byOrder[c.Order], c)
	}

	for _, o := range g.orders {
		want := payment.Charge{Order: o.id, Card: o.Card, Cents: o.Bottles * int64(prices[o.Wine]), Refunded: o.failure != nil}
		switch got := byOrder[o.id]; {
		case len(got) == 0 && o.failure != nil:
			counts.Unpaid++
		case len(got) != 1 || got[0] != want:
			lines = append(lines, fmt.Sprintf("%s has the charges %+v, and should have %+v", o.id, got, want))
		case want.Refunded:
			counts.Refunded++
		default:
			counts.Shipped++
		}

		delete(byOrder, o.id)
	}

	for id := range byOrder {
		lines = append(lines, fmt.Sprintf("%s was charged, and nobody has ordered it", id))
	}

	return counts, joinProblems(lines)
}

// checkGuests compares the finished orders with parcels and charges.
func (d *demo) checkGuests(ctx context.Context, sent []checkout.Parcel) {
	charges, faults := d.payments.Books()
	counts, err := d.guests.chargesMatch(charges, d.purchaseDriver.prices)
	counts.AtKill = d.report.Guests.AtKill
	counts.Faults = faults
	d.report.Guests = counts
	d.report.check("each guest is charged exactly once, or refunded", err)
	d.report.check("guests get a parcel exactly if they have paid", d.guests.parcelsMatch(sent))

	d.report.check("no saga is left unfinished", pollUntilConverged(ctx, "the sagas", func(ctx context.Context) (string, error) {
		page, err := checkout.Buy.List(ctx, d.client, txn.Unfinished, "", 1)
		if err != nil || page.Total == 0 {
			return "", err
		}
		return fmt.Sprintf("%d are unfinished, the first is %+v", page.Total, page.Runs[0]), nil
	}))

	if d.purchaseDriver.total >= manyPurchases {
		d.report.require("some sagas run during the kill, some ship, some refund",
			counts.AtKill > 0 && counts.Shipped > 0 && counts.Refunded > 0, "%+v", counts)
	}
}
