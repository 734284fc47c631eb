package colocation

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
)

// The answer to a put is lost, and the application takes the amount away again. So the tag that was read is back.
func TestAPutWithoutAnAnswerIsNotRepeated(t *testing.T) {
	t.Parallel()
	for name, put := range map[string]func(*testing.T, *rig, *cluster.Data, cluster.Record){
		"put": func(t *testing.T, r *rig, d *cluster.Data, record cluster.Record) {
			_, err := r.put(d, record)
			require.ErrorIs(t, err, grains.ErrUnknown)
		},
		"import": func(t *testing.T, r *rig, d *cluster.Data, record cluster.Record) {
			_, err := d.Import(r.ctx, []cluster.Record{record}, cluster.PutOptions{})
			require.ErrorContains(t, err, "may have been stored and changed again")
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				r := start(t, 1, func(int, *silo.Config) {})
				d := must(r.operator.Data(r.ctx))
				shop := GetShop(r, "acme")
				must(shop.Earn(r.ctx, 100))
				record := collect(d.Get(r.ctx, "Shop", "acme"))[0]
				record.Value = []byte("150")
				r.network.Messages.Drop(address(0), "operator:1", true)
				time.AfterFunc(time.Second, func() {
					must(shop.Earn(r.ctx, -50))
					r.network.Messages.Drop(address(0), "operator:1", false)
				})

				put(t, r, d, record)
				require.EqualValues(t, 100, must(shop.Earn(r.ctx, 0)))
			})
		})
	}
}
