package pairs_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/search/pairs/internal/bank"
)

const accounts = 12

func newBank(t *testing.T, size, ledgers int, on *silo.Disk) *site {
	return newSite(t, size, silo.Config{Grains: bank.Grains(), Ledgers: ledgers, Disk: on})
}

// seeds runs a test on simulated time with some seeds, or with many.
func seeds(t *testing.T, some, many uint64, test func(*testing.T, *rand.Rand)) {
	t.Parallel()
	if *long {
		some = many
	}

	for seed := range some {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { test(t, rand.New(rand.NewPCG(seed, 1))) })
		})
	}
}

// work makes one operation at a random silo. After a fault it may fail.
func (s *site) work(r *rand.Rand) func() {
	at, from, step, kind, name := s.silos[r.IntN(len(s.silos))], r.Int64N(accounts), 1+r.Int64N(accounts-1), r.IntN(3), fmt.Sprint(r.Uint64())
	return func() {
		ctx, cancel := context.WithTimeout(s.Context(), 2*time.Second)
		defer cancel()

		switch kind {
		case 0:
			_ = bank.GetAccount(at, from).Mint(ctx)
		case 1:
			_ = bank.GetAccount(at, from).Give(ctx, (from+step)%accounts)
		default:
			_ = bank.Visitors.On(at).Add(ctx, name)
		}
	}
}

func (s *site) workFor(r *rand.Rand, d time.Duration, operations int) {
	for range operations {
		s.work(r)()
		time.Sleep(d / time.Duration(operations))
	}
}

// copyTo copies the directory of a silo while time stands still.
func (s *site) copyTo(dir string, i int) {
	synctest.Wait()
	require.NoError(s, os.CopyFS(dir, os.DirFS(s.dataDir(i))))
}

// broken says which invariant does not hold, before and after new writes. Failure is an error of the cluster.
func (s *site) broken(running []*silo.Silo) (wrong string, failure error) {
	ctx, cancel := context.WithTimeout(s.Context(), 3*time.Minute)
	defer cancel()

	var names []string
	for i, at := range running {
		names = append(names, fmt.Sprint("new at ", i))
		failure = errors.Join(failure, bank.GetAccount(at, int64(i)).Mint(ctx), bank.Visitors.On(at).Add(variable.WithLevel(ctx, variable.Majority), names[i]))
		if failure != nil {
			return "", failure
		}
	}

	time.Sleep(12 * time.Second)
	var sum int64
	for i := range int64(accounts) {
		balance, err := bank.GetAccount(running[0], i).Change(ctx, 0)
		sum += balance
		if err != nil {
			return "", err
		}
	}

	var first []string
	for i, at := range running {
		minted, err := bank.Minted.On(at).Value(ctx)
		all, unread := bank.Visitors.On(at).All(ctx)
		if err := errors.Join(err, unread); err != nil {
			return "", err
		}

		visitors := slices.Sorted(all)
		switch {
		case minted != sum:
			return fmt.Sprintf("the accounts have %d, and %d were minted", sum, minted), nil
		case slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(visitors, name) }):
			return fmt.Sprintf("a new visitor is missing in %q", visitors), nil
		case i > 0 && !slices.Equal(visitors, first):
			return fmt.Sprintf("replicas differ: %q and %q", first, visitors), nil
		}

		first = visitors
	}

	return "", nil
}

func (s *site) requireWhole() {
	s.Helper()
	wrong, err := s.broken(s.running())
	require.NoError(s, err)
	require.Empty(s, wrong)
}

func isAboutCopies(err error) bool {
	return errors.As(err, new(*consensus.MixedCopies)) || errors.As(err, new(*consensus.OldCopy))
}

// fromCopies starts a cluster from copies that are between 1 ms and 5 s apart, in a random order.
func fromCopies(t *testing.T, r *rand.Rand, size, ledgers int) {
	s := newBank(t, size, ledgers, nil)
	copies := newBank(t, size, ledgers, nil)
	s.start(s.all()...)
	s.workFor(r, 6*time.Second+time.Duration(r.Int64N(int64(2*time.Second))), 30)
	apart := time.Duration(float64(time.Millisecond) * math.Pow(5000, r.Float64()))
	order := r.Perm(size)
	older := 1 + r.IntN(size-1)
	for n, i := range order {
		if n == older {
			s.workFor(r, apart, 1+r.IntN(24))
		}
		s.copyTo(copies.dataDir(i), i)
	}

	s.kill(s.all()...)

	var starting sync.WaitGroup
	for n, i := range order {
		late := time.Duration(r.IntN(2)) * 3 * time.Second
		if n >= older {
			late = time.Duration(r.IntN(3)) * 5 * time.Second
		}

		starting.Go(func() {
			time.Sleep(late)
			copies.try(i)
		})
	}

	starting.Wait()
	time.Sleep(12 * time.Second)
	running := copies.running()
	t.Logf("%d of %d copies are %v older; %d run. Refusals: %v", older, size, apart, len(running), copies.refusals)

	for _, err := range copies.refusals {
		require.True(t, isAboutCopies(err), "%v", err)
	}

	if len(running) < size {
		require.NotEmpty(t, copies.refusals)
	}

	if 2*len(running) > size {
		wrong, err := copies.broken(running)
		require.Empty(t, wrong)
		require.True(t, err == nil || ledgers > 0 && len(copies.refusals) > 0, "%v", err) // a ledger may have lost its majority
	}
}

func TestCopiesOfDifferentAges(t *testing.T) {
	seeds(t, 3, 30, func(t *testing.T, r *rand.Rand) { fromCopies(t, r, 3, 0) })
}

func TestCopiesOfDifferentAgesWithSeveralLedgers(t *testing.T) {
	seeds(t, 1, 15, func(t *testing.T, r *rand.Rand) { fromCopies(t, r, 5, 4) })
}

func TestNoSiloRefusesAfterAPowerCut(t *testing.T) {
	seeds(t, 2, 30, func(t *testing.T, r *rand.Rand) {
		s := newBank(t, 3, 3*r.IntN(2), silo.NewDisk())
		s.start(s.all()...)
		s.workFor(r, 3*time.Second, 20)
		var working sync.WaitGroup
		done := make(chan struct{}, 60)
		for range cap(done) {
			operation := s.work(r)
			working.Go(func() {
				operation()
				done <- struct{}{}
			})
		}

		for range r.IntN(cap(done) / 2) { // the others are under way
			<-done
		}

		s.config.Disk = s.config.Disk.CutPower(50*r.IntN(2), r.Uint64())
		s.kill(s.all()...)
		working.Wait()
		s.start(s.all()...)
		s.requireWhole()
		require.Empty(t, s.refusals)
	})
}

func TestOneOldCopyStopsNoOtherSilo(t *testing.T) {
	seeds(t, 2, 2, func(t *testing.T, r *rand.Rand) {
		s := newBank(t, 3, 0, nil)
		kept := t.TempDir()
		s.start(s.all()...)
		s.workFor(r, 4100*time.Millisecond, 10)
		s.copyTo(kept, 0)
		require.NoError(t, bank.Visitors.On(s.silos[0]).Add(variable.WithLevel(t.Context(), variable.All), "lost by the copy"))

		returning := s.all()
		if t.Name()[len(t.Name())-1] == '0' { // the others go on
			returning = []int{0}
		}

		s.kill(returning...)
		require.NoError(t, errors.Join(os.RemoveAll(s.dataDir(0)), os.CopyFS(s.dataDir(0), os.DirFS(kept))))

		for range 2 {
			clear(s.refusals)
			s.tryAll(returning...)
			require.True(t, isAboutCopies(s.refusals[0]), "%v", s.refusals)
			require.Len(t, s.running(), 2)

			s.requireWhole()
			returning = s.all()
			s.kill(returning...)
		}
	})
}

// newerThird returns copies of three silos, of which the third is newer by some work. The older two run.
func newerThird(t *testing.T, between func(*site)) *site {
	s, copies := newBank(t, 3, 0, nil), newBank(t, 3, 0, nil)
	s.start(s.all()...)
	time.Sleep(4100 * time.Millisecond)
	s.copyTo(copies.dataDir(0), 0)
	s.copyTo(copies.dataDir(1), 1)
	between(s)
	time.Sleep(200 * time.Millisecond)
	s.copyTo(copies.dataDir(2), 2)
	s.kill(s.all()...)
	copies.start(0, 1)

	return copies
}

func TestTheNewerDirectoryRefusesEachTime(t *testing.T) {
	t.Parallel()
	everywhere := variable.WithLevel(context.Background(), variable.All)
	for proof, between := range map[string]func(*site){
		"up to position": func(s *site) {
			require.NoError(s, errors.Join(bank.GetAccount(s.silos[0], 0).Mint(s.Context()), bank.Visitors.On(s.silos[2]).Add(everywhere, "own")))
		},
		"has lost": func(s *site) { require.NoError(s, bank.Visitors.On(s.silos[0]).Add(everywhere, "lost")) },
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newerThird(t, between)
			for range 2 {
				s.try(2)
				require.ErrorContains(t, s.refusals[2], proof)
				require.ErrorContains(t, s.refusals[2], "Keep this directory")
				clear(s.refusals)
				s.requireWhole() // which uses the lost names again
			}
		})
	}
}

func TestLedgersThatDisagreeServeOnlyIfThatIsAccepted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, copies := newBank(t, 1, 2, nil), newBank(t, 1, 2, nil)
		s.start(0)
		time.Sleep(time.Second)
		older := t.TempDir()
		s.copyTo(older, 0)

		for i := range int64(accounts - 1) {
			require.NoError(t, bank.GetAccount(s.silos[0], i).Give(t.Context(), i+1))
		}

		s.copyTo(copies.dataDir(0), 0)
		ledger := "/ledger-1"
		require.NoError(t, errors.Join(os.RemoveAll(copies.dataDir(0)+ledger), os.CopyFS(copies.dataDir(0)+ledger, os.DirFS(older+ledger))))

		for range 2 {
			copies.try(0)
			require.ErrorContains(t, copies.refusals[0], "ledger 1 lacks its part")
			clear(copies.refusals)
		}

		copies.config.AcceptMixedCopies = true
		copies.start(0)
		_, err := bank.GetAccount(copies.silos[0], 0).Change(t.Context(), 1)
		require.NoError(t, err)
	})
}

func TestANewerDirectoryServesIfThatIsAccepted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newerThird(t, func(s *site) {
			require.NoError(s, bank.Visitors.On(s.silos[0]).Add(variable.WithLevel(s.Context(), variable.All), "lost"))
		})
		s.config.AcceptMixedCopies = true
		s.start(2)
		found, err := bank.Visitors.On(s.silos[2]).Contains(t.Context(), "lost")
		require.NoError(t, err)
		require.True(t, found)
	})
}
