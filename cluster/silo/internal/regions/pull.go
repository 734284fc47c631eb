package regions

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/region"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The leader of ledger 0 fetches the writes of the other regions. region.Links is the state machine for that, and does no I/O. A
// puller steps it on one goroutine, and executes its effects:
//
//	Open      begins an HTTP stream to a region; its end comes back as the input Closed
//	Read      asks a stream for one frame, which comes back as Received
//	Close     ends a stream
//	Propose   appends an entry to ledger 0; its outcome comes back as Applied
//
// A stream is read only on request, so a slow ledger applies backpressure to the sender. Two silos may both believe that they
// lead. That does no harm: each frame states which writes it builds on, and the ledger checks that. handshake.go defines the
// handshake and the frames.

// pullWhileLeading runs a new puller whenever this silo begins to lead ledger 0, until the incarnation ends.
func (s *Regions) pullWhileLeading() {
	s.Life.Repeat(region.TickEvery, func() {
		if s.Log.IsLeader() {
			p := &puller{Regions: s, inputs: make(chan region.Input), open: map[uint64]*stream{}}
			p.run()
		}
	})
}

// puller drives one region.Links. Each stream and each proposal has a goroutine, which ends with the puller.
type puller struct {
	*Regions
	ctx    context.Context
	inputs chan region.Input
	open   map[uint64]*stream
	tasks  sync.WaitGroup
}

// stream is one request to another region.
type stream struct {
	reads chan struct{} // capacity 1: Links asks for one frame at a time
	close context.CancelFunc
}

func (p *puller) run() {
	var cancel context.CancelFunc
	p.ctx, cancel = context.WithCancel(p.Life.Context())
	defer p.status.Store(nil)
	defer p.tasks.Wait()
	defer cancel()

	idleClock := p.Views.Lull
	start := idleClock.Now()
	random := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	links := region.NewLinks(region.Config{Ledger: p.Ledger, Check: p.checkDelta, Rand: random}, 0)
	tick := time.NewTicker(region.TickEvery)
	defer tick.Stop()

	for input := region.Input(region.Tick{}); p.Log.IsLeader(); {
		for _, e := range links.Step(idleClock.Now().Sub(start), input, nil) {
			p.execute(e)
		}

		if _, ticked := input.(region.Tick); ticked {
			status := links.Status()
			p.status.Store(&status)
		}

		select {
		case input = <-p.inputs:
		case <-idleClock.Tick(tick):
			input = region.Tick{}
		case <-p.ctx.Done():
			return
		}
	}
}

// checkDelta implements region.Config.Check. It refuses a delta that is malformed, or that the build of some silo cannot apply,
// because replicas would silently skip such a delta. It also refuses a delta that some silo might misread.
func (s *Regions) checkDelta(variable wire.ID, delta []byte) error {
	if err := s.Builds.Misreads(variable.Kind()); err != nil {
		return err
	}
	if err := s.Variables.CheckDelta(variable, delta); err != nil {
		return err
	}

	// Everywhere checks that all silos have the variable, and MayJoin that they have the fields that the delta changes.
	return cmp.Or(s.Builds.Everywhere(variable.Kind()), s.Builds.MayJoin(variable, delta))
}

func (p *puller) execute(e region.Effect) {
	switch e := e.(type) {
	case region.Open:
		ctx, cancel := context.WithCancel(p.ctx)
		opened := &stream{make(chan struct{}, 1), cancel}
		p.open[e.Stream] = opened
		p.tasks.Go(func() { p.sendInput(region.Closed{Stream: e.Stream, Err: p.pull(ctx, e, opened.reads)}) })
	case region.Read:
		p.open[e.Stream].reads <- struct{}{}
	case region.Close:
		p.open[e.Stream].close()
		delete(p.open, e.Stream)
	case region.Propose:
		p.tasks.Go(func() {
			result, err := p.propose(p.ctx, e.Entry)
			p.sendInput(region.Applied{Ticket: e.Ticket, Result: result, Err: err})
		})
	}
}

func (p *puller) sendInput(input region.Input) {
	select {
	case p.inputs <- input:
	case <-p.ctx.Done():
	}
}

// pull opens a stream, and delivers one frame for each read request. It returns nil if the sender has ended the stream.
func (p *puller) pull(ctx context.Context, e region.Open, reads <-chan struct{}) error {
	address := p.Settings.Addresses[e.Region]
	secrets := p.Settings.Secrets
	if address == "" {
		return errors.New("this silo has no address for it. Add one to Config.Region, or remove the region")
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(e.Request))
	if err != nil {
		return err
	}

	problems := p.problemsWith(e.Region)
	ownHandshake := newHandshake(p.Settings.Name, e.Request, append([]string{wantsControl}, problems...)...)
	request.Header = http.Header{header: {ownHandshake.header(secrets)}, "Content-Type": {binaryType}, "Accept-Encoding": {"identity"}}
	request.Close = true // the next attempt gets a new connection, and perhaps another silo
	response, err := cmp.Or(p.Settings.Transport, http.DefaultTransport).RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return refusalOf(e.Region, response)
	}

	frames, err := ownHandshake.parseResponse(response.Header.Get(header), secrets)
	reader := &controlReader{Regions: p.Regions, sender: e.Region}
	for err == nil {
		select {
		case <-reads:
		case <-ctx.Done():
			return ctx.Err()
		}

		// Problems (monitor.go) are sent only in a request, so the stream must be reopened when they change. A state transfer
		// (Stage) is not interrupted for that, because it would then have to resend a variable.
		if !slices.Equal(problems, p.problemsWith(e.Region)) && p.state.Load().Stage.Sender != e.Region {
			return commit.LinkGap.Errorf("the stream is opened again with other options")
		}

		var frame []byte
		frame, err = reader.nextFrame(ctx, frames, response.Body)
		if err == nil {
			p.sendInput(region.Received{Stream: e.Stream, Frame: frame})
		}
	}

	switch err {
	case io.EOF:
		return nil
	case errForged:
		// LinkStranger is the class of errors for a peer that is not the expected region.
		return commit.LinkStranger.Errorf("at the address of region %q, %v. Correct the address, and let proxies pass the header %s", e.Region, err, header)
	}

	return err
}

// refusalOf returns the error for a response that is not a stream. The response's text is untrusted.
func refusalOf(name string, response *http.Response) error {
	text, _ := io.ReadAll(io.LimitReader(response.Body, 200)) // if the read fails, the status is enough
	err := fmt.Errorf("its address answers with status %d, %q", response.StatusCode, bytes.TrimSpace(text))
	if response.StatusCode == http.StatusForbidden {
		return commit.LinkStranger.Errorf("region %q refuses this one: %v. Check that both have a secret in common, and that their clocks are synchronized",
			name, err)
	}

	return err
}
