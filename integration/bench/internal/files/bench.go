// Package files measures a large file on its way through Silo.API, beside a plain handler of net/http that writes and syncs it.
//
// Each server is a process of its own, and the two take turns. The silo runs under silo.Serve with its defaults. Each ratio is the
// median of the rounds' ratios. The heap is the greatest of samples 5 ms apart, with its garbage, under Go's default GOGC.
package files

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// Benchmark is bench files.
var Benchmark = report.Benchmark{
	Name: "bench files", Results: "files.json", Roles: child.Roles{"files-silo": role(serveSilo), "files-plain": role(servePlain)},
	About: "Measures a file of 1 GB up and down, beside a plain handler; a minute or two, 3 GB of disk.",
	Parts: func(r *report.Run) []report.Part {
		m := report.Plan(r, measurement{size: 1e9, rounds: 5}, measurement{size: 20e6, rounds: 1})
		return []report.Part{{Measure: func(ctx context.Context) error { return m.run(ctx, r) }}}
	},
}

type measurement struct {
	size   int64
	rounds int
}

// rival is a server, with the seconds of each round.
type rival struct {
	name, url string
	process   *child.Process
	up, down  []float64
}

func (m measurement) run(ctx context.Context, r *report.Run) (err error) {
	if err := os.MkdirAll(r.Results, 0o755); err != nil {
		return err
	}

	dir, err := os.MkdirTemp(r.Results, "files-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	addrs, err := child.SiloAddrs(2)
	if err != nil {
		return err
	}

	silo, plain := &rival{name: "silo"}, &rival{name: "plain"}
	rivals := []*rival{silo, plain}
	for i, s := range rivals {
		s.process, err = child.SpawnRole(ctx, "files-"+s.name, addrs[i], dir)
		if err != nil {
			return err
		}
		defer s.process.Kill()

		s.url = "http://" + addrs[i] + "/files/films/one"
	}

	changed := 0
	for round := range m.rounds {
		r.Say("round %d of %d", round+1, m.rounds)
		for i := range rivals {
			same, err := m.upAndDown(ctx, rivals[(round+i)%2], byte(round))
			if err != nil {
				return err
			} else if !same {
				changed++
			}
		}
	}

	answer, err := silo.process.Ask(ctx, "heap", time.Minute)
	if err != nil {
		return err
	}

	grown, err := strconv.ParseFloat(answer, 64)
	if err != nil {
		return err
	}

	m.show(r, silo, plain)
	r.AtMost("transfers that changed the file", float64(changed), 0)
	r.AtMost("growth of the silo's heap, MB", grown/1e6, 32)

	return nil
}

func (m measurement) show(r *report.Run, silo, plain *rival) {
	var up, both []float64
	for i := range m.rounds {
		up, both = append(up, plain.up[i]/silo.up[i]), append(both, (plain.up[i]+plain.down[i])/(silo.up[i]+silo.down[i]))
	}

	s := &report.Section{
		Title:   fmt.Sprintf("A file of %d MB on loopback, medians of %d rounds", m.size/1e6, m.rounds),
		Columns: report.Row{"server", "up, MB/s", "down, MB/s"},
		Notes:   []string{"plain: io.Copy into a file and one sync; http.ServeFile"},
	}

	rate := func(seconds []float64) string { return report.Number(float64(m.size) / 1e6 / stats.Median(seconds)) }
	for _, one := range []*rival{silo, plain} {
		s.Rows = append(s.Rows, report.Row{one.name, rate(one.up), rate(one.down)})
	}

	r.Sections = append(r.Sections, s)
	r.AtLeast("rate up ÷ that of the plain handler", stats.Median(up), 0.7)
	r.AtLeast("rate up and down ÷ that of the plain handler", stats.Median(both), 0.7)
}

// upAndDown makes one round with a server, and reports whether the file has come back unchanged.
func (m measurement) upAndDown(ctx context.Context, s *rival, seed byte) (same bool, _ error) {
	block := make([]byte, 1<<20+7) // No buffer has this size, so a piece in the wrong place shows.
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(block)
	var blocks []io.Reader
	for range m.size/int64(len(block)) + 1 {
		blocks = append(blocks, bytes.NewReader(block))
	}

	sent, got := xxh3.New(), xxh3.New()
	up, errUp := m.request(ctx, http.MethodPut, s.url, io.TeeReader(io.LimitReader(io.MultiReader(blocks...), m.size), sent), io.Discard)
	down, errDown := m.request(ctx, http.MethodGet, s.url, nil, got)
	_, errDelete := m.request(ctx, http.MethodDelete, s.url, nil, io.Discard)
	time.Sleep(time.Duration(m.size)) // a second for each GB: the silo removes the bytes in the background
	s.up, s.down = append(s.up, up), append(s.down, down)

	return sent.Sum128() == got.Sum128(), errors.Join(errUp, errDown, errDelete)
}

func (m measurement) request(ctx context.Context, method, url string, body io.Reader, answer io.Writer) (seconds float64, _ error) {
	r, err := http.NewRequestWithContext(ctx, method, url, body)
	if err != nil {
		return 0, err
	}

	if body != nil {
		r.ContentLength = m.size
	}

	began := time.Now()
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()

	if response.StatusCode >= http.StatusMultipleChoices {
		problem, _ := io.ReadAll(response.Body)
		return 0, fmt.Errorf("%s %s: %s: %s", method, url, response.Status, problem)
	}

	_, err = io.Copy(answer, response.Body)
	return time.Since(began).Seconds(), err
}
