package references_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
	"github.com/martinelli-go/martinelli/integration/suites/references"
	"github.com/martinelli-go/martinelli/integration/suites/references/shops"
	"github.com/martinelli-go/martinelli/txn"
)

func allKinds() []grains.Kind { return slices.Concat(references.Grains(), shops.Grains()) }

// onSilos runs a test with a fake clock, on one silo and on three.
func onSilos(t *testing.T, test func(t *testing.T, c *graintest.Cluster)) {
	t.Parallel()

	for _, silos := range []int{1, 3} {
		t.Run(fmt.Sprint(silos, " silos"), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { test(t, graintest.Start(t, silos, allKinds())) })
		})
	}
}

// withoutKinds is the engine of a client that was given no kinds.
type withoutKinds struct{ wire.Engine }

func (withoutKinds) Hosted(string) (wire.Kind, bool) { return wire.Kind{}, false }

func bareClient(c grains.Caller) grains.Caller { return wire.NewCaller(withoutKinds{wire.Of(c)}) }

func requireBalance(t *testing.T, of references.Account, want int64) {
	t.Helper()

	balance, err := of.Deposit(t.Context(), references.Payment{}, 0)
	require.NoError(t, err)
	require.Equal(t, want, balance, "the balance of %v", of)
}

// passThrough returns a reference as its receiver gets it.
func passThrough(t *testing.T, receiver grains.Caller, sent references.Account) references.Account {
	t.Helper()

	back, err := references.GetBank(receiver, "b").Return(t.Context(), references.Portfolio{Main: sent})
	require.NoError(t, err)

	return back.Main
}

func TestAPaymentReachesTheGrainThatWasNamed(t *testing.T) {
	onSilos(t, func(t *testing.T, c *graintest.Cluster) {
		accounts := []references.Account{references.GetAccount(c, 7), references.GetBusiness(c, 7), shops.GetShop(c, 7)}

		for i, to := range accounts {
			for _, caller := range []grains.Caller{c, c.Silo(0)} {
				bank := references.GetBank(caller, "b")
				require.NoError(t, bank.Pay(t.Context(), to, int64(i+1)))
				require.NoError(t, bank.PayLater(t.Context(), to, int64(i+1)))
				require.ErrorIs(t, bank.Pay(t.Context(), to, -1), references.ErrNegative)

				name, err := bank.Ask(t.Context(), to)
				require.NoError(t, err)
				require.Equal(t, to.GrainID().String(), name)
			}
		}
		time.Sleep(10 * time.Second)

		for i, to := range accounts {
			requireBalance(t, to, int64(4*(i+1)))
		}
	})
}

func TestReferencesKeepTheirKindsInEveryPlace(t *testing.T) {
	onSilos(t, func(t *testing.T, c *graintest.Cluster) {
		for _, caller := range []grains.Caller{c, c.Silo(0)} {
			business := references.GetBusiness(caller, 7)
			shop := references.Account(shops.GetShop(caller, 7))
			sent := references.Portfolio{
				Main:    business,
				Backup:  &shop,
				All:     []references.Account{shop, nil, references.GetAccount(caller, 7), business},
				ByLabel: map[string]references.Party{"shop": shop, "private": references.GetAccount(caller, 7), "none": nil},
			}

			back, err := references.GetBank(caller, "b").Return(t.Context(), sent)
			require.NoError(t, err)
			require.True(t, back.Main == sent.Main && *back.Backup == shop)
			require.True(t, slices.Equal(sent.All, back.All), "%v", back.All)
			for label, party := range sent.ByLabel {
				require.True(t, party == back.ByLabel[label], label)
			}

			var echoed []references.Account
			for one, err := range business.Echo(t.Context(), sent.All) {
				require.NoError(t, err)
				echoed = append(echoed, one)
			}
			require.True(t, slices.Equal(sent.All, echoed), "%v", echoed)

			name, err := business.Introduce(t.Context(), references.GetBank(caller, "b"))
			require.NoError(t, err)
			require.Equal(t, "references.Business/7", name)
		}
	})
}

func TestATypeAssertionWorksWhereThePackageKnowsTheKind(t *testing.T) {
	onSilos(t, func(t *testing.T, c *graintest.Cluster) {
		client := bareClient(c)

		owner, err := references.GetBank(client, "b").Owner(t.Context())
		require.NoError(t, err)
		require.True(t, owner == references.GetBusiness(client, 1))

		self, err := shops.GetShop(client, 7).Self(t.Context())
		require.NoError(t, err)
		require.True(t, self == shops.GetShop(client, 7))
	})
}

func TestAReceiverCallsAKindThatItDoesNotKnow(t *testing.T) {
	onSilos(t, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		client := bareClient(c)
		shop := passThrough(t, client, shops.GetShop(c, 7))
		require.NotImplements(t, (*shops.Shop)(nil), shop)
		require.Equal(t, "retail.Store/7", fmt.Sprint(shop))
		require.True(t, shop == passThrough(t, client, shop))

		balance, err := shop.Deposit(ctx, references.Payment{Cents: 1002, Fee: 2}, 2)
		require.NoError(t, err)
		require.EqualValues(t, 2000, balance)

		_, err = shop.Deposit(ctx, references.Payment{Cents: -1}, 1)
		require.ErrorIs(t, err, references.ErrNegative)

		declined := errors.New("declined")
		require.ErrorIs(t, txn.Atomic(ctx, client, func(ctx context.Context) error {
			_, err := shop.Deposit(ctx, references.Payment{Cents: 50000}, 1)
			return errors.Join(err, shop.DepositLater(ctx, references.Payment{Cents: 50000}, 1), declined)
		}), declined)

		require.NoError(t, shop.DepositLater(ctx, references.Payment{Cents: 103, Fee: 3}, 3))
		require.NoError(t, shop.Tip(ctx))
		require.NoError(t, references.SetAccountPayInterest(ctx, shop, grains.At(time.Now().Add(time.Second))))

		many := slices.Repeat([]references.Account{shop}, 30) // more than the first batch
		var echoed []references.Account
		for one, err := range shop.Echo(ctx, many) {
			require.NoError(t, err)
			echoed = append(echoed, one)
		}
		require.True(t, slices.Equal(many, echoed))

		time.Sleep(10 * time.Second)
		requireBalance(t, shops.GetShop(c, 7), 2311)
		requireBalance(t, references.GetAccount(c, 7), 0)
	})
}

func TestAReminderIsSetAndClearedThroughAnEmbeddedInterface(t *testing.T) {
	onSilos(t, func(t *testing.T, c *graintest.Cluster) {
		for i, caller := range []grains.Caller{c, c.Silo(0), bareClient(c)} {
			kept := references.GetBusiness(caller, int64(i))
			cleared := shops.GetShop(caller, int64(i))
			soon := grains.At(time.Now().Add(5 * time.Second))

			require.NoError(t, references.SetAccountPayInterest(t.Context(), kept, soon))
			require.NoError(t, references.SetAccountPayInterest(t.Context(), cleared, soon))
			require.NoError(t, references.ClearAccountPayInterest(t.Context(), cleared))
			time.Sleep(15 * time.Second)

			requireBalance(t, kept, 10)
			requireBalance(t, cleared, 0)
		}
	})
}

// impostor is passed as an Account, although its grain is a Bank.
type impostor struct{ references.Account }

func (impostor) GrainID() grains.ID { return wire.NewID("references.Bank", "7") }

func TestACallThroughAnInterfaceThatTheKindLacksIsRefused(t *testing.T) {
	onSilos(t, func(t *testing.T, c *graintest.Cluster) {
		for _, receiver := range []grains.Caller{c, c.Silo(0), bareClient(c)} {
			account := passThrough(t, receiver, impostor{})

			_, err := account.Deposit(t.Context(), references.Payment{Cents: 1}, 1)
			require.ErrorIs(t, err, grains.ErrNoSuchMethod)
			require.ErrorContains(t, err, "Embed that interface in references.Bank")
			require.ErrorIs(t, account.DepositLater(t.Context(), references.Payment{Cents: 1}, 1), grains.ErrNoSuchMethod)
		}

		requireBalance(t, references.GetAccount(c, 7), 0)
	})
}

func TestASessionCannotPassAnotherKind(t *testing.T) {
	onSilos(t, func(t *testing.T, c *graintest.Cluster) {
		device, err := c.Device("alice").Online(t.Context())
		require.NoError(t, err)
		bank := references.GetBank(device, "b")
		business := references.GetBusiness(device, 7)

		require.ErrorIs(t, bank.Pay(t.Context(), business, 1), grains.ErrDenied)
		require.ErrorIs(t, bank.PayLater(t.Context(), business, 1), grains.ErrDenied)
		require.ErrorIs(t, txn.Atomic(t.Context(), device, func(ctx context.Context) error { return bank.Pay(ctx, business, 1) }), grains.ErrDenied)
		for _, err := range business.Echo(t.Context(), []references.Account{business}) {
			require.ErrorIs(t, err, grains.ErrDenied)
		}

		require.NoError(t, bank.Pay(t.Context(), references.GetAccount(device, 7), 1))
		time.Sleep(10 * time.Second)
		requireBalance(t, business, 0)
	})
}

func TestAuthorizeSeesTheGrainsOwnKindAndTheArguments(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		type deposit struct {
			Payment references.Payment
			Times   int64
		}
		authorize := func(ctx context.Context, call grains.Call) error {
			if call.Grain.Kind() != "retail.Store" {
				return nil
			}

			args, err := grains.Arguments[deposit](ctx)
			if err == nil && args.Payment.Cents > 100 {
				return fmt.Errorf("%s of %d cents is too much", call.Method, args.Payment.Cents)
			}
			return err
		}
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: allKinds(), Authorize: authorize})
		shop := passThrough(t, bareClient(c), shops.GetShop(c, 7))

		_, err := shop.Deposit(t.Context(), references.Payment{Cents: 101}, 1)
		require.ErrorContains(t, err, "Deposit of 101 cents is too much")
		require.ErrorContains(t, shop.DepositLater(t.Context(), references.Payment{Cents: 102}, 1), "DepositLater of 102 cents is too much")
		requireBalance(t, shop, 0)
	})
}

func TestTheEncodingOfReferences(t *testing.T) {
	t.Parallel()
	nobody := wire.NewCaller(nil)
	refs := references.AccountRefType()

	declared := refs.Put(nil, references.GetAccount(nobody, 7))
	require.Equal(t, []byte("\x0a\x017"), declared)
	require.False(t, wire.NamesOtherKind(declared))

	other := refs.Put(nil, references.GetBusiness(nobody, 7))
	require.Equal(t, []byte("\x09\xf7\x9ckind\xc1\x8e\x12\x13references.Business\x1a\x017"), other)

	// Release 0.5 reads field 1 as a string.
	require.ErrorContains(t, wire.EachField(other, func(f wire.Field) error {
		_, err := f.String()
		return err
	}), "wire type")

	for name, damaged := range map[string]string{
		"no kind":      "\x09\xf7\x9ckind\xc1\x8e\x1a\x017",
		"an odd key":   "\x09\xf7\x9ckind\xc1\x8e\x12\x01k\x1a\x03007",
		"another mark": "\x0912345678\x12\x01k\x1a\x017",
	} {
		_, err := refs.Take([]byte(damaged))
		require.Error(t, err, name)
	}

	result := transcode.Of(allKinds()).Kind("references.Bank").Method("Owner").Result
	json, err := result.ToJSON(nil, declared)
	require.NoError(t, err)
	require.JSONEq(t, `"7"`, string(json))

	_, err = result.ToJSON(nil, other)
	require.ErrorContains(t, err, "another kind than the declared one, which JSON cannot express")
}

func TestAChainOfCallsHasTheSameLimitEverywhere(t *testing.T) {
	onSilos(t, func(t *testing.T, c *graintest.Cluster) {
		require.NoError(t, shops.GetShop(c, 0).Forward(t.Context(), 256))

		began := time.Now()
		err := shops.GetShop(c, 0).Forward(t.Context(), 257)
		require.ErrorContains(t, err, "retail.Store/257.Forward: a chain can have at most 256 calls that wait for each other")
		require.ErrorIs(t, err, grains.ErrTooLarge)
		require.NotErrorIs(t, err, grains.ErrUnknown)
		require.Less(t, time.Since(began), time.Second)
	})
}
