package workflows

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/martinelli-go/martinelli/grains/graintest"
)

// request is one attempt to call another system.
type request struct {
	key, what, about string
	at               time.Time
}

// fakeServices records requests, and answers them with a function of the test.
type fakeServices struct {
	answer func(request) (string, error) // nil accepts everything
	delay  time.Duration                 // of each answer, in simulated time

	mu             sync.Mutex
	requests       []request
	open, mostOpen int
}

func (f *fakeServices) ask(ctx context.Context, key, what, about string) (string, error) {
	r := request{key, what, about, time.Now()}
	f.mu.Lock()
	f.requests = append(f.requests, r)
	f.open++
	f.mostOpen = max(f.mostOpen, f.open)
	f.mu.Unlock()

	defer func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.open--
	}()

	select {
	case <-time.After(f.delay):
	case <-ctx.Done():
		return "", ctx.Err()
	}

	if f.answer == nil {
		return "", nil
	}

	return f.answer(r)
}

func (f *fakeServices) tell(ctx context.Context, key, what, about string) error {
	_, err := f.ask(ctx, key, what, about)
	return err
}

func (f *fakeServices) Charge(ctx context.Context, key, customer string) error {
	return f.tell(ctx, key, "charge", customer)
}

func (f *fakeServices) PayOut(ctx context.Context, key, claim string) error {
	return f.tell(ctx, key, "pay", claim)
}

func (f *fakeServices) Notify(ctx context.Context, key, claim, verdict string) error {
	return f.tell(ctx, key, fmt.Sprintf("notify(%s)", verdict), claim)
}

func (f *fakeServices) Mail(ctx context.Context, key, template, about string) error {
	return f.tell(ctx, key, template, about)
}

func (f *fakeServices) Convert(ctx context.Context, key string, item int) error {
	return f.tell(ctx, key, "convert", strconv.Itoa(item))
}

func (f *fakeServices) Report(ctx context.Context, key string, converted int) error {
	return f.tell(ctx, key, "report", strconv.Itoa(converted))
}

func (f *fakeServices) AskModel(ctx context.Context, key, text string) (string, error) {
	return f.ask(ctx, key, "model", text)
}

func (f *fakeServices) AskUser(ctx context.Context, key, _ string, round int) error {
	return f.tell(ctx, key, "user", strconv.Itoa(round))
}

func (f *fakeServices) UseTool(ctx context.Context, key, tool string) (string, error) {
	return f.ask(ctx, key, "tool", tool)
}

func (f *fakeServices) PrintLabel(ctx context.Context, key, address string) error {
	return f.tell(ctx, key, "label", address)
}

// attempts returns all requests so far, in order.
func (f *fakeServices) attempts() []request {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.requests)
}

// effects returns the first request with each idempotency key.
func (f *fakeServices) effects() []request {
	seen := map[string]bool{}
	return slices.DeleteFunc(f.attempts(), func(r request) bool {
		repeated := seen[r.key]
		seen[r.key] = true
		return repeated
	})
}

// history describes the effects that concern a customer or a run, with their dates. Simulated time begins on January 1.
func (f *fakeServices) history(about string) (all []string) {
	for _, r := range f.effects() {
		if r.about == about {
			all = append(all, fmt.Sprint(r.what, " ", r.at.UTC().Format("Jan 2")))
		}
	}

	return all
}

// subjects returns what the effects of one kind were about.
func (f *fakeServices) subjects(what string) (all []string) {
	for _, r := range f.effects() {
		if r.what == what {
			all = append(all, r.about)
		}
	}

	return all
}

func (f *fakeServices) mostAtOnce() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mostOpen
}

// mostPerSecond returns the greatest number of attempts in any second.
func (f *fakeServices) mostPerSecond() (most int) {
	all := f.attempts()
	first := 0
	for last, r := range all {
		for r.at.Sub(all[first].at) >= time.Second {
			first++
		}
		most = max(most, last-first+1)
	}

	return most
}

// withCluster runs a test on three silos, under simulated time.
func withCluster(t *testing.T, f *fakeServices, test func(*testing.T, *graintest.Cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, graintest.Start(t, 3, Grains(f))) })
}

// crash kills a silo, and starts it again once the others have taken over its runs.
func crash(c *graintest.Cluster, silo int) {
	c.Kill(silo)
	c.Settle()
	c.Restart(silo)
	c.Settle()
}
