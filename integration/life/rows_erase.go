package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
)

// This file has the row "erase". It stores a person's states, file and events, erases them, deletes another person's
// account, and kills all silos. After the restart nothing of either may come back.

const erasedKey = "erased person"

// erase is a row and no feature, because it drops the replies that other features may be asking for again.
func (t *trial) erase(ctx context.Context) error {
	var leaver string
	return inOrder(
		func() error {
			return t.expect(ctx, "storing a person", func(ctx context.Context, c grains.Caller) error {
				return errors.Join(shop.GetCubby(c, erasedKey).Fill(ctx, 1), shop.GetScanner(c, erasedKey).Scan(ctx, 1),
					shop.Sales.At(c, erasedKey).Publish(ctx, shop.Sale{Round: 1}))
			})
		},
		func() error { return t.expect(ctx, "a feed must have the person", t.fed) },
		func() error { return t.expect(ctx, "the request log must have the person", t.logsThePerson) },
		func() error {
			whole, cancel := context.WithTimeout(ctx, patience) // it may take longer than one try
			defer cancel()
			return insist(whole, "erasing", func(context.Context) error { return t.erasePerson(whole) })
		},
		func() error { return t.expect(ctx, "the request log must lose the person", t.hasForgottenThePerson) },
		func() (err error) {
			leaver, err = t.deleteAccount(ctx)
			return err
		},
		func() error { return t.expect(ctx, "a feed must lose the person", t.fed) },
		func() error {
			t.silos.killAll()
			return t.restarted(ctx, "all silos start from the files of an erasure")
		},
		func() error { return t.expect(ctx, "the person must be gone", isErased) },
		func() error {
			return t.expect(ctx, "the account must be gone", func(ctx context.Context, c grains.Caller) error {
				rounds, err := shop.GetCubby(c, leaver).Rounds(ctx)
				if slices.Contains(rounds, 1) {
					return final{fmt.Errorf("it shows %v", rounds)}
				}
				return err
			})
		})
}

// deleteAccount gives a new user a login and states, and deletes that account. The other users' files must stay.
func (t *trial) deleteAccount(ctx context.Context) (principal string, _ error) {
	err := t.expect(ctx, "storing an account", func(ctx context.Context, c grains.Caller) (err error) {
		principal, err = t.SignIn(ctx, "leaver")
		if err != nil {
			return err
		}
		return shop.GetCubby(c, principal).Fill(ctx, 1)
	})
	if err != nil {
		return "", err
	}

	whole, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	return principal, insist(whole, "deleting an account", func(context.Context) error {
		data, err := t.Data(whole)
		if err != nil {
			return err
		}
		return data.DeleteAccount(whole, principal)
	})
}

// erasePerson expects that only the bytes of events remain.
func (t *trial) erasePerson(ctx context.Context) error {
	data, err := t.Data(ctx)
	if err != nil {
		return err
	}

	var keys []cluster.EraseKey
	for _, kind := range []string{"stream:sales", "shop.Report", "scans", followed} {
		keys = append(keys, cluster.EraseKey{Kind: kind, Key: erasedKey})
	}

	done, err := data.Erase(ctx, keys, cluster.EraseOptions{})
	if len(done.Silos) != len(t.silos.members) || len(done.Remains) != 1 || !strings.Contains(done.Remains[0], "the events of sales") {
		return fmt.Errorf("it reports %+v and the error %v", done, err)
	}

	return nil
}

// isErased publishes an event of round 0, which must be the first.
func isErased(ctx context.Context, c grains.Caller) error {
	rounds, err := shop.GetCubby(c, erasedKey).Rounds(ctx)
	scanned, errScanned := shop.GetScanner(c, erasedKey).Rounds(ctx)
	err = errors.Join(err, errScanned, shop.Sales.At(c, erasedKey).Publish(ctx, shop.Sale{}))
	if err != nil {
		return err
	}

	first, err := shop.FirstSale(ctx, c, erasedKey)
	rounds = slices.Concat(rounds, scanned, first)
	if slices.Max(rounds) != 0 {
		return final{fmt.Errorf("it shows %v", rounds)}
	}

	return err
}
