package crowd

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"time"

	"github.com/martinelli-go/martinelli/cluster/mesh"
	"github.com/martinelli-go/martinelli/samples/adcounter"
)

// tick is the time between two pages of a phone, and between two synchronisations.
const tick = 100 * time.Millisecond

func open(ctx context.Context, join string) (*mesh.Node, error) {
	return mesh.Open(ctx, mesh.Config{Name: "adcounter", Grains: adcounter.Grains(), Listen: "127.0.0.1:0", Join: join, Period: tick})
}

// answer is the report that a phone sends after it has shown a page.
type answer struct {
	Page    []adcounter.Offer
	Counted map[adcounter.AdID]uint64
	Sent    int
}

// Serve runs one phone. It joins the mesh at an address. Then it shows a page for each line of requests, and answers in JSON.
func Serve(ctx context.Context, join string, requests io.Reader, answers io.Writer) error {
	node, err := open(ctx, join)
	if err != nil {
		return err
	}
	defer node.Close() // the counts are not kept after the demo

	if err := node.Sync(ctx); err != nil {
		return err
	}

	for lines := bufio.NewScanner(requests); lines.Scan(); {
		a := answer{Counted: map[adcounter.AdID]uint64{}, Sent: node.Status().Overlay.Bytes}
		a.Page, err = adcounter.Show(ctx, node)
		if err != nil {
			return err
		}

		for ad, err := range adcounter.Counted.Keys(ctx, node) {
			if err == nil {
				a.Counted[ad], err = adcounter.Counted.At(node, ad).Value(ctx)
			}

			if err != nil {
				return err
			}
		}

		if err := json.NewEncoder(answers).Encode(a); err != nil {
			return err
		}
	}

	return nil
}
