package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/samples/wine"
)

// checkCustomer checks that each of the customer's changes has reached the silos exactly once.
func (s *devicesScenario) checkCustomer(ctx context.Context, want *expectation, bought []string) error {
	disconnect, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer disconnect()

	if err := awaitViews(ctx, s.client, want); err != nil {
		return err
	}

	err = pollUntilConverged(ctx, "the customer's data", func(ctx context.Context) (string, error) { return s.compareCustomer(ctx, want, bought) })
	if err != nil {
		return err
	}

	uploads := 0
	for i := range silos {
		log, err := os.ReadFile(s.fleet.logPath(i))
		if err != nil {
			return err
		}
		uploads += strings.Count(string(log), uploadLogMessage)
	}

	if uploads != 1 {
		return fmt.Errorf("the silos have logged %d uploads, and there should be one", uploads)
	}

	return nil
}

// compareCustomer describes how the customer's variables, wallet and bottles differ from what they should be.
func (s *devicesScenario) compareCustomer(ctx context.Context, want *expectation, bought []string) (string, error) {
	c := s.client
	u := s.customer
	favorites, err := wine.Favorites.At(c, u).All(ctx)
	if err != nil {
		return "", err
	}

	photos, err := wine.Photos.At(c, u).All(ctx)
	if err != nil {
		return "", err
	}

	verdict, _, err := wine.Verdicts.At(c, u).Get(ctx, s.photo)
	if err != nil {
		return "", err
	}

	wallet, err := wine.GetUser(c, u).Balance(ctx)
	if err != nil {
		return "", err
	}

	var diffs []string
	compare := func(what string, actual, expected any) {
		if fmt.Sprint(actual) != fmt.Sprint(expected) {
			diffs = append(diffs, fmt.Sprintf("%s: %v, should be %v", what, actual, expected))
		}
	}

	var spent wine.Money
	for _, id := range bought {
		shelf, err := wine.GetCellar(c, wine.WineID(id)).Shelf(ctx)
		if err != nil {
			return "", err
		}

		compare("shelf", shelf, wine.Shelf{Bottles: bottlesPerWine - 1, Sold: 1, Price: priceOf(id)})
		spent += priceOf(id)
	}

	compare("favourites", slices.Sorted(favorites), want.favorites[string(u)])
	compare("photographs", slices.Collect(photos), []wine.PhotoID{s.photo})
	compare("verdict", verdict.Wine, s.photoWine)
	compare("wallet", wallet, wine.Wallet{Balance: initialBalance - spent, Spent: spent, Orders: int64(len(bought))})

	return strings.Join(diffs, "; "), nil
}
