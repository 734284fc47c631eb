package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"
)

// These are those of package bench.
const (
	wallets = 1000
	items   = 100
	deposit = 1_000_000_000
	price   = 7
)

// turn has clients buy among the first Items for a while. Way is one of the system's ways to buy.
type turn struct {
	Way            string
	Clients, Items int
	Time           time.Duration
	Connections    int // for PostgreSQL: the clients share that many, in this and all later turns
	Wallets        int // for PostgreSQL: it first gets that many, and this and all later turns use them
}

type result struct {
	Tries     int
	Took      time.Duration
	Latencies []time.Duration // sorted; at most kept of them, evenly chosen
	Commits   int
}

// kept makes a result fit one line.
const kept = 2000

// totals are how many purchases the wallets, the items and the orders each show.
type totals struct{ paid, sold, ordered int64 }

type system interface {
	version() string
	buy(ctx context.Context, way string, wallet, item int) (tries int, err error)
	totals(ctx context.Context) (totals, error)
	close()
}

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	starts := map[string]func(context.Context, string) (system, error){"postgres": startPostgres, "quorum": startQuorum, "etcd": startEtcd, "dbos": startDBOS}
	if len(args) == 4 && args[0] == "standby" {
		starts[args[0]] = withStandby(args[2], args[3])
		args = args[:2]
	}

	if len(args) != 2 || starts[args[0]] == nil {
		return errors.New("usage: peers postgres|quorum|etcd|dbos DIR")
	}

	s, err := starts[args[0]](ctx, args[1])
	if err != nil {
		return err
	}
	defer s.close()

	fmt.Println(s.version())
	in := json.NewDecoder(os.Stdin)
	out := json.NewEncoder(os.Stdout)
	for bought, held := int64(0), wallets; ; {
		var t turn
		if err := in.Decode(&t); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}

		if p, ok := s.(*postgres); ok && t.Wallets > held {
			if err := p.addWallets(ctx, held, t.Wallets); err != nil {
				return err
			}
			held = t.Wallets
		}

		if p, ok := s.(*postgres); ok && t.Connections > 0 {
			if err := p.connect(ctx, t.Connections); err != nil {
				return err
			}
		}

		t.Wallets = held
		r, err := t.run(ctx, s)
		if err != nil {
			return err
		}

		bought += int64(r.Commits)
		if found, err := s.totals(ctx); err != nil || found != (totals{bought, bought, bought}) {
			return errors.Join(err, fmt.Errorf("%d purchases were acknowledged, and the books say %+v", bought, found))
		}
		if err := out.Encode(r); err != nil {
			return err
		}
	}
}

func (t turn) run(ctx context.Context, s system) (r result, err error) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	var all []time.Duration
	start := time.Now()
	for range t.Clients {
		wg.Go(func() {
			for began := start; began.Sub(start) < t.Time; began = time.Now() {
				tries, failed := s.buy(ctx, t.Way, rand.IntN(t.Wallets), rand.IntN(t.Items))
				mu.Lock()
				r.Tries, all, err = r.Tries+tries, append(all, time.Since(began)), errors.Join(err, failed)
				mu.Unlock()

				if failed != nil {
					return
				}
			}
		})
	}

	wg.Wait()
	r.Took = time.Since(start)
	r.Commits = len(all)
	slices.Sort(all)

	for i, n := 0, min(kept, len(all)); i < n; i++ {
		r.Latencies = append(r.Latencies, all[i*len(all)/n])
	}

	return r, err
}
