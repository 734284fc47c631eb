package flowcluster

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"iter"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/integration/bench/internal/flowcluster/graphs"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// This file measures one change under a live query: from a client's write until a reader has the new page.

var (
	number       = query.FieldOf(func(n *int64) *int64 { return n })
	highestFirst = query.Where(number.Ge(0)).OrderBy(number.Desc()).Size(pageSize)
)

// liveReader returns a function that waits until highestFirst, over the set with a key, has a total.
type liveReader func(ctx context.Context, f fleet, key int64) (next func(total int) error, stop func(), err error)

func (b bench) liveQueries(ctx context.Context) error {
	sizes := [2]int{1e3, min(1e5, b.largest())}
	s := &report.Section{
		Title:   fmt.Sprintf("from a write until a live query over a set shows it in its page of %d, three silos, p50 in ms", pageSize),
		Columns: report.Row{"reader", fmt.Sprint(sizes[0], " elements"), fmt.Sprint(sizes[1], " elements")},
	}

	b.Sections = append(b.Sections, s)
	return b.withFleet(ctx, 3, silo.Config{}, func(f fleet) error {
		for i, r := range []struct {
			name string
			open liveReader
		}{{"server-sent events", readEvents}, {"Go at a silo", readInGo}} {
			b.Say("a live query: %s", r.name)
			took, err := b.changeUnder(ctx, f, r.open, int64(i*len(sizes)), sizes)
			if err != nil {
				return err
			}

			small := stats.Quantile(took[0], 0.5)
			large := stats.Quantile(took[1], 0.5)
			s.Rows = append(s.Rows, report.Row{r.name, report.Number(small), report.Number(large)})
			b.AtMost("live query, "+r.name+": a change, large set / small set", large/small, mostNoise)
		}

		return nil
	})
}

// changeUnder fills a set of each size, from a key on. It changes them in turns, so that noise hits both alike. It times an
// addition, and takes that back so that the size stays.
func (b bench) changeUnder(ctx context.Context, f fleet, open liveReader, firstKey int64, sizes [2]int) (took [2]times, _ error) {
	var next [2]func(total int) error
	for i, size := range sizes {
		all := make([]int64, size)
		for n := range all {
			all[n] = int64(n)
		}

		if err := graphs.Numbers.At(f.silos[0], firstKey+int64(i)).Add(ctx, all...); err != nil {
			return took, err
		}

		await, stop, err := open(ctx, f, firstKey+int64(i))
		if err != nil {
			return took, err
		}
		defer stop()

		if err := await(size); err != nil {
			return took, err
		}

		next[i] = await
	}

	for n := range b.samples {
		for i, size := range sizes {
			set := graphs.Numbers.At(f.client, firstKey+int64(i))
			began := time.Now()
			if err := set.Add(ctx, int64(size+n)); err != nil {
				return took, err
			}

			err := next[i](size + 1)
			took[i].since(began)
			err = cmp.Or(err, set.Remove(ctx, int64(size+n)))
			if err != nil {
				return took, err
			}
			if err := next[i](size); err != nil {
				return took, err
			}
		}
	}

	return took, nil
}

func readInGo(ctx context.Context, f fleet, key int64) (func(total int) error, func(), error) {
	next, stop := iter.Pull2(query.At(f.silos[0], graphs.Numbers, key).Watch(ctx, highestFirst))
	return func(total int) error {
		for {
			if page, err, _ := next(); err != nil || page.Total == total {
				return err
			}
		}
	}, stop, nil
}

func readEvents(ctx context.Context, f fleet, key int64) (func(total int) error, func(), error) {
	who := func(*http.Request) (string, error) { return "reader", nil }
	server := httptest.NewServer(f.silos[0].API(who, silo.APIConfig{Serve: []string{"numbers"}}))
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, fmt.Sprint(server.URL, "/queries/numbers/", key), strings.NewReader(string(highestFirst)))
	var response *http.Response
	if err == nil {
		request.Header.Set("Accept", "text/event-stream")
		response, err = server.Client().Do(request)
	}

	if err != nil {
		server.Close()
		return nil, nil, err
	}

	lines := bufio.NewScanner(response.Body)
	next := func(total int) error {
		last := response.Status
		for lines.Scan() {
			last = cmp.Or(lines.Text(), last)
			if strings.Contains(last, fmt.Sprintf(`"total":%d,`, total)) {
				return nil
			}
		}

		return fmt.Errorf("the events have ended: %s", last)
	}

	return next, func() {
		_ = response.Body.Close() // It was only read.
		server.Close()
	}, nil
}
