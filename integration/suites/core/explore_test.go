package core

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/saved"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// What was saved and acknowledged stays, each durable call that was acknowledged is made, and each reminder ticks, whatever
// happens to the silos.
func TestWhatGrainsKeepWhateverHappens(t *testing.T) {
	t.Parallel()

	const grainsOfAKind, rounds = 6, 30
	var mu sync.Mutex
	saves := map[int]int{} // by person: the last that was acknowledged
	var charges []string
	graintest.Explore(t, graintest.Config{Silos: 3, Grains: saved.Grains()}, 8, graintest.AllFaults,
		func(ctx context.Context, c *graintest.Cluster, r *rand.Rand) {
			clear(saves)
			charges = nil
			var users sync.WaitGroup
			for i := range grainsOfAKind {
				users.Go(func() {
					for saved.SetTenantPayRent(ctx, saved.GetTenant(c, int64(i)), grains.Each(5*time.Second)) != nil && ctx.Err() == nil {
					}

					for n := 1; n <= rounds; n++ {
						if _, err := saved.GetProfile(c, fmt.Sprint(i)).Move(ctx, saved.Address{Street: fmt.Sprint(n)}); err == nil {
							mu.Lock()
							saves[i] = n
							mu.Unlock()
						}

						if order := fmt.Sprintf("%d.%d", i, n); saved.GetTill(c, fmt.Sprint(i)).Charge(ctx, order, 0) == nil {
							mu.Lock()
							charges = append(charges, order)
							mu.Unlock()
						}

						time.Sleep(200 * time.Millisecond)
					}
				})
			}

			users.Wait()
		},
		func(ctx context.Context, c *graintest.Cluster) error {
			time.Sleep(time.Minute) // pauses between tries of a call grow
			charged := map[string]bool{}
			for i := range grainsOfAKind {
				last, err := saved.GetProfile(c, fmt.Sprint(i)).Move(ctx, saved.Address{})
				if err != nil {
					return err
				}

				var n int
				if _, err := fmt.Sscan(last.Street+" ", &n); err != nil && saves[i] > 0 || n < saves[i] {
					return fmt.Errorf("person %d saved %d, and there is %q", i, saves[i], last.Street)
				}

				all, err := saved.GetTill(c, fmt.Sprint(i)).Charged(ctx)
				if err != nil {
					return err
				}

				for order := range all {
					name, _, _ := strings.Cut(order, " ")
					charged[name] = true
				}

				paid, err := saved.GetTenant(c, int64(i)).Paid(ctx)
				if err != nil {
					return err
				}

				for j, p := range paid[1:] {
					if gap := p.Due.Sub(paid[j].Due)/(5*time.Second) - 1; int64(gap) > p.Missed {
						return fmt.Errorf("tenant %d: %d ticks are missing before %v, which says %d", i, gap, p.Due, p.Missed)
					}
				}

				if late := time.Since(paid[len(paid)-1].Due); late > 10*time.Second {
					return fmt.Errorf("tenant %d: the last tick was %v ago", i, late)
				}
			}

			for _, order := range charges {
				if !charged[order] {
					return fmt.Errorf("order %s was not charged", order)
				}
			}

			return nil
		})
}
