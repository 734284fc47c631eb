// Command demo runs the server of samples/comments in three regions on this machine. All regions write comments and answers, while
// one is cut off and comes back. The demo checks each page that it reads, and draws how far the regions lag behind each other.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/samples/comments"
)

const (
	// cutOff is the region that loses its links.
	cutOff = "asia"
	// Each region writes and reads once in each round.
	round = 200 * time.Millisecond
	// patience bounds the start of the regions, and the wait until they agree.
	patience = 30 * time.Second
)

var (
	names   = []string{"eu", "us", cutOff}
	remarks = []string{"Cherries and leather.", "Too young?", "Good with lamb.", "Decant it."}
)

func main() {
	server := flag.String("server", "bin/comments", "the `program` that was built from samples/comments/cmd/comments")
	plot := flag.String("plot", "bin/regions-lag.png", "the `file` of the plot, PNG or SVG")
	cut := flag.Duration("cut", 8*time.Second, "for how long "+cutOff+" is cut off")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	err := run(ctx, *server, *plot, *cut)
	if err != nil && ctx.Err() != nil {
		err = errors.New("interrupted; all regions have stopped")
	}

	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

// demo is what has been written and seen so far.
type demo struct {
	*world
	began   time.Time
	rounds  int
	written map[string][]write       // by region, the oldest first
	pages   map[string]comments.Page // the latest of each region
	lags    lags
}

// write is a comment that its region has acknowledged.
type write struct {
	id string
	at time.Time
}

func run(ctx context.Context, server, plot string, cut time.Duration) error {
	fmt.Println("Starting three regions:", strings.Join(names, ", "))
	w, err := start(ctx, server)
	if err != nil {
		return err
	}
	defer w.close()

	d := &demo{world: w, began: time.Now(), written: map[string][]write{}, pages: map[string]comments.Page{}}

	if err := d.play(ctx, "Each region comments on a Rioja, and answers the others.", 3*time.Second); err != nil {
		return err
	}

	w.cut()
	d.lags.cut = time.Since(d.began)
	if err := d.play(ctx, cutOff+" is cut off. Both sides go on writing.", cut); err != nil {
		return err
	}

	w.heal()
	d.lags.healed = time.Since(d.began)
	if err := d.play(ctx, "The links are back.", 4*time.Second); err != nil {
		return err
	}
	if err := d.awaitAgreement(ctx); err != nil {
		return err
	}

	fmt.Printf("\nAll regions show the same %d comments and answers. No write has failed.\n", d.pages[cutOff].Count)
	fmt.Println("No page had an answer without its comment, or a wrong count.")
	if err := d.lags.draw(plot); err != nil {
		return err
	}

	fmt.Println("The plot of the lag is in", plot)
	return nil
}

// play makes rounds for a time, and prints a line each second.
func (d *demo) play(ctx context.Context, title string, during time.Duration) error {
	fmt.Printf("\n%s\n%6s %6s %6s %6s   greatest lag\n", title, "count:", names[0], names[1], names[2])
	tick := time.NewTicker(round)
	defer tick.Stop()

	for end := time.Now().Add(during); time.Now().Before(end); <-tick.C {
		if err := d.write(ctx); err != nil {
			return err
		}
		if err := d.read(ctx); err != nil {
			return err
		}

		lag := d.lags.add(time.Since(d.began), d.lag)
		d.rounds++
		if d.rounds%int(time.Second/round) == 0 {
			fmt.Printf("%4.0f s", time.Since(d.began).Seconds())
			for _, name := range names {
				fmt.Printf(" %6d", d.pages[name].Count)
			}
			fmt.Printf("   %5.2f s %s\n", lag.Seconds(), strings.Repeat("█", min(40, int(4*lag.Seconds()))))
		}
	}

	return nil
}

// write adds a comment in each region. In every other round that answers the newest one from elsewhere.
func (d *demo) write(ctx context.Context) error {
	for _, name := range names {
		var answers, id string
		for _, c := range d.pages[name].Comments {
			if d.rounds%2 == 1 && !strings.HasPrefix(c.Text, name) {
				answers = c.ID
			}
		}

		text := name + ": " + remarks[d.rounds%len(remarks)]
		if err := d.call(ctx, name, "Comment", map[string]string{"text": text, "answers": answers}, &id); err != nil {
			return err
		}

		d.written[name] = append(d.written[name], write{id, time.Now()})
	}

	return nil
}

// read fetches the page of each region, and checks that it is whole.
func (d *demo) read(ctx context.Context) error {
	for _, name := range names {
		var page comments.Page
		if err := d.call(ctx, name, "Page", struct{}{}, &page); err != nil {
			return err
		}
		if page.Count != int64(len(page.Comments)) {
			return fmt.Errorf("%s shows %d comments, and counts %d", name, len(page.Comments), page.Count)
		}

		for _, c := range page.Comments {
			if c.Answers != "" && !shows(page, c.Answers) {
				return fmt.Errorf("%s shows the answer %s without its comment", name, c.ID)
			}
		}

		d.pages[name] = page
	}

	return nil
}

func shows(page comments.Page, id string) bool {
	return slices.ContainsFunc(page.Comments, func(c comments.Comment) bool { return c.ID == id })
}

// lag is the age of the oldest comment of one region that the page of another lacks.
func (d *demo) lag(from, to string) time.Duration {
	for _, w := range d.written[from] {
		if !shows(d.pages[to], w.id) {
			return time.Since(w.at)
		}
	}

	return 0
}

// awaitAgreement reads until all regions show one page, which has all that was written.
func (d *demo) awaitAgreement(ctx context.Context) error {
	differs := func(name string) bool {
		return !reflect.DeepEqual(d.pages[name], d.pages[cutOff]) || len(d.pages[name].Comments) != d.rounds*len(names)
	}
	for end := time.Now().Add(patience); slices.ContainsFunc(names, differs); time.Sleep(round) {
		if time.Now().After(end) {
			return fmt.Errorf("the regions still differ after %v", patience)
		}
		if err := d.read(ctx); err != nil {
			return err
		}
	}

	return nil
}
