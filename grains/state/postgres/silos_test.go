package postgres_test

import (
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/saved"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/state/postgres"
)

func (s *server) cluster(t *testing.T, silos int) *graintest.Cluster {
	p, err := postgres.New(t.Context(), s.pool("postgres"))
	require.NoError(t, err)
	return graintest.StartWith(t, graintest.Config{Silos: silos, Grains: saved.Grains(), States: p})
}

func TestASiloDies(t *testing.T) {
	t.Parallel()

	s := start(t)
	c := s.cluster(t, 3)
	move := func(from, to string) {
		for i := range 30 {
			before, err := saved.GetProfile(c, strconv.Itoa(i)).Move(t.Context(), saved.Address{City: to})
			require.NoError(t, err)
			require.Equal(t, from, before.City)
		}
	}

	move("", "Ghent")
	c.Kill(0)
	move("Ghent", "Bruges")

	_, err := saved.GetBook(c, "unsaved").Balance(t.Context())
	require.NoError(t, err)
	var rows int
	require.NoError(t, s.pool("postgres").QueryRow(t.Context(), "SELECT count(*) FROM martinelli_state WHERE key = 'unsaved'").Scan(&rows))
	require.Zero(t, rows, "a grain that has never saved has no row")
}

var (
	rounds = flag.Int("rounds", 1, "of TestSavesBesideUpdates")
	round  = flag.Duration("round", 50*time.Millisecond, "how long each of them takes")
)

const savers = 64

// measure returns how often a second all savers get put done, and the 99th percentile of its seconds.
func measure(t *testing.T, put func(saver int) error) (rate, p99 float64) {
	var took [savers][]float64
	var all errgroup.Group
	began := time.Now()
	for i := range savers {
		all.Go(func() (err error) {
			for ok := true; ok; ok = err == nil && time.Since(began) < *round {
				at := time.Now()
				err = put(i)
				took[i] = append(took[i], time.Since(at).Seconds())
			}

			return err
		})
	}

	require.NoError(t, all.Wait())
	passed := time.Since(began)
	times := slices.Concat(took[:]...)
	slices.Sort(times)

	return float64(len(times)) / passed.Seconds(), times[len(times)*99/100]
}

// Many grains save at once. The figures are reported to make bench-grains.
func TestSavesBesideUpdates(t *testing.T) {
	t.Parallel()

	s := startServer(t, true)
	silo := s.cluster(t, 1).Silo(0)
	pool := s.pool("postgres")
	value := strings.Repeat("x", 200)
	_, err := pool.Exec(t.Context(),
		fmt.Sprintf("CREATE TABLE bare (key int PRIMARY KEY, value bytea); INSERT INTO bare SELECT generate_series(0, %d)", savers-1))
	require.NoError(t, err)

	figures := map[string][]float64{}
	for range *rounds {
		saves, late := measure(t, func(i int) error {
			_, err := saved.GetProfile(silo, strconv.Itoa(i)).Move(t.Context(), saved.Address{Street: value})
			return err
		})

		bare, bareLate := measure(t, func(i int) error {
			_, err := pool.Exec(t.Context(), "UPDATE bare SET value = $2 WHERE key = $1", i, []byte(value))
			return err
		})

		for name, v := range map[string]float64{"saves": saves, "saves-p99": late, "bare": bare, "bare-p99": bareLate, "ratio": saves / bare} {
			figures[name] = append(figures[name], v)
		}
	}

	var stored int
	require.NoError(t, pool.QueryRow(t.Context(), "SELECT count(value) FROM martinelli_state WHERE kind <> 'martinelli.stamps'").Scan(&stored))
	require.Equal(t, savers, stored)

	for name, all := range figures {
		slices.Sort(all)
		t.Attr(name, fmt.Sprint(all[len(all)/2]))
	}
}
