// Package crowd runs the advertisement counter on a mesh, as in Lasp's talk: each phone is a process, and there is no server.
// The advertiser is a node too. It publishes its offers and leaves.
package crowd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/samples/adcounter"
)

// Ad is the state of one advertisement.
type Ad struct {
	ID      adcounter.AdID `json:"id"`
	Ordered uint64         `json:"ordered"`
	Shown   uint64         `json:"shown"`
	// Counted is the lowest count of any phone, and Showing is how many phones still show the advertisement.
	Counted uint64 `json:"counted"`
	Showing int    `json:"showing"`
}

// Sample is the state of a run after each phone has shown a page.
type Sample struct {
	Seconds float64 `json:"seconds"`
	Ads     []Ad    `json:"ads"`
	Sent    int     `json:"sent_bytes"`
}

func (s Sample) isFinished() bool {
	return !slices.ContainsFunc(s.Ads, func(ad Ad) bool { return ad.Showing > 0 || ad.Shown < ad.Ordered || ad.Counted != ad.Shown })
}

type phone struct {
	requests io.Writer
	answers  *json.Decoder
}

var errLate = errors.New("the phones have not counted all impressions and withdrawn all advertisements in time")

// Run returns when every phone has counted all impressions and has withdrawn all advertisements. It starts this program for each
// phone, with the arguments --node and an address. The program must then call [Serve].
func Run(ctx context.Context, size int, orders []int) (samples []Sample, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, 2*time.Minute+4*tick*time.Duration(slices.Max(orders)/size), errLate)
	var processes []*exec.Cmd
	defer func() {
		if err != nil && ctx.Err() != nil {
			err = context.Cause(ctx)
		}

		cancel()
		for _, p := range processes {
			_ = p.Wait() // it was killed
		}
	}()

	advertiser, err := open(ctx, "")
	if err != nil {
		return nil, err
	}
	defer advertiser.Close()

	phones := make([]phone, size)
	for i := range phones {
		process, err := phones[i].start(ctx, advertiser.Addr())
		if err != nil {
			return nil, fmt.Errorf("starting phone %d: %w", i+1, err)
		}
		processes = append(processes, process)
	}

	s, err := showPages(phones, nil) // phones answer once they have joined
	if err != nil {
		return nil, err
	}

	for i, order := range orders {
		ad := Ad{ID: adcounter.AdID(fmt.Sprint("ad-", i+1)), Ordered: uint64(order)}
		s.Ads = append(s.Ads, ad)
		err = errors.Join(err, adcounter.Publish(ctx, advertiser, adcounter.Offer{Contract: adcounter.Contract{Ad: ad.ID}}, ad.Ordered))
	}

	err = errors.Join(err, advertiser.Sync(ctx), advertiser.Close())
	for start := time.Now(); err == nil && !s.isFinished(); backoff.Sleep(ctx, tick) {
		s, err = showPages(phones, s.Ads)
		s.Seconds = time.Since(start).Seconds()
		samples = append(samples, s)
	}

	return samples, err
}

func (p *phone) start(ctx context.Context, join string) (*exec.Cmd, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}

	process := exec.CommandContext(ctx, program, "--node", join)
	process.Stderr = os.Stderr
	p.requests, err = process.StdinPipe()
	if err != nil {
		return nil, err
	}

	answers, err := process.StdoutPipe()
	if err != nil {
		return nil, err
	}

	p.answers = json.NewDecoder(answers)
	return process, process.Start()
}

// showPages makes each phone show a page, and collects their answers.
func showPages(phones []phone, previous []Ad) (s Sample, err error) {
	for _, ad := range previous {
		ad.Counted = math.MaxUint64
		ad.Showing = 0
		s.Ads = append(s.Ads, ad)
	}

	for _, p := range phones {
		fmt.Fprintln(p.requests) // a phone that has exited gives no answer, which is detected below
	}

	for number, p := range phones {
		var a answer
		if err := p.answers.Decode(&a); err != nil {
			return s, fmt.Errorf("phone %d has ended: %w", number+1, err)
		}

		s.Sent += a.Sent
		for i := range s.Ads {
			ad := &s.Ads[i]
			ad.Counted = min(ad.Counted, a.Counted[ad.ID])
			if slices.ContainsFunc(a.Page, func(o adcounter.Offer) bool { return o.Contract.Ad == ad.ID }) {
				ad.Shown = ad.Shown + 1
				ad.Showing = ad.Showing + 1
			}
		}
	}

	return s, nil
}
